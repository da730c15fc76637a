// Connects the backup's writer to the cluster.
import { setTimeout as delay } from "node:timers/promises";
import type { Alarm } from "@etcd-ts/backup";
import type { Cluster } from "@etcd-ts/backup/writer";
import { ExitError } from "@etcd-ts/cli";
import type { Client } from "@etcd-ts/client";
import { Maintenance } from "@etcd-ts/client/wire";
import { churnTest } from "@etcd-ts/kubernetes/churn";
import { ALL_KEYS } from "@etcd-ts/sources";
import { alarmsIn } from "../../members/alarms.ts";
import { chooseMember, readHeader } from "../../members/healthy-member.ts";
import { OtherMembers } from "../../members/other-members.ts";
import { quotaBytes } from "../../members/quota.ts";
import type { CommandContext, ConnectOptions } from "../../context.ts";
import { errorText, isRefused, isTransient, withConsequence } from "../../errors.ts";
import { clusterSource } from "../../sources/cluster.ts";
import { compressed } from "../snapshot/gzip.ts";
import { outageText } from "./outage.ts";

type OpenCluster = Cluster & AsyncDisposable;

const LOGIN_PAUSE_MS = 1_000;

/**
 * Tries to log in until the cluster answers. Returns undefined if it is told to stop first.
 * @throws ExitError if the cluster refuses the login
 */
export async function waitForCluster(
  context: CommandContext,
  stop: AbortSignal,
  { log, warn }: { log(line: string): void; warn(error: unknown): void },
): Promise<OpenCluster | undefined> {
  for (;;) {
    await delay(LOGIN_PAUSE_MS, undefined, { signal: stop }).catch(() => {});
    if (stop.aborted) return undefined;
    try {
      return await openCluster(context, log);
    } catch (error) {
      if (!isTransient(error)) throw error;
      warn(error);
    }
  }
}

/** With --user, this logs in, and so fails if the cluster does not answer. */
export async function openCluster(context: CommandContext, log: (line: string) => void): Promise<OpenCluster> {
  const options: ConnectOptions = {
    isProbe: true,
    cluster: "followed",
    mayAddEndpoints: true,
    warn: (text) => log(`warning: ${text}`),
  };
  const connected = await context.connectFully(options).catch(async (error: unknown) => {
    if (!(error instanceof ExitError) || !isTransient(error)) throw error;
    throw new ExitError(error.exitCode, outageText(error, await context.endpoints()), { cause: error });
  });
  // `connectFully` always opens the library's client.
  const client = connected.client as Client;
  const { clusterChoice, tls } = connected;
  const hasOneEndpoint = new Set(client.endpoints).size === 1;
  const others =
    clusterChoice && hasOneEndpoint ? new OtherMembers(client, clusterChoice, tls !== undefined) : undefined;
  return {
    client,
    timeoutMs: connected.timeoutMs,
    stayWith(clusterId, members) {
      if (members) others?.remember(members);
      clusterChoice?.assume(BigInt(`0x${clusterId}`));
    },
    readMembers: async (options) => others?.read(options),
    readHeader: (options) => readHeader(client, options),
    chooseMember: (clusterId, signal) => chooseMember(connected, clusterId, signal),
    // Unlike the list of alarms, the status does not go through raft.
    readAlarms: async (options) =>
      alarmsIn([await client.call(Maintenance.methods.status, {}, options)])
        .flatMap(({ memberId, alarm }): Alarm[] =>
          alarm === "NOSPACE" || alarm === "CORRUPT" ? [{ memberId: String(memberId), alarm }] : [],
        )
        .sort((a, b) => (a.memberId + a.alarm).localeCompare(b.memberId + b.alarm)),
    async readQuota(endpoint, signal) {
      const status = await client.call(
        Maintenance.methods.status,
        {},
        { endpoint, signal, timeoutMs: connected.timeoutMs },
      );
      return quotaBytes(connected, { endpoint, status });
    },
    openHistory: (clusterId, warn) =>
      clusterSource(context, connected, {
        scope: ALL_KEYS,
        isStrict: true,
        chooseEndpoint: async (signal = new AbortController().signal) =>
          (await chooseMember(connected, clusterId, signal)).endpoint,
        warn,
      }),
    isRoutine: churnTest(),
    compress: compressed,
    errorText,
    outageText: (error) => outageText(error, client.endpoints),
    refusal: (error) =>
      isRefused(error) ? withConsequence(error, "a backup needs a user with the role root") : undefined,
    [Symbol.asyncDispose]: () => connected[Symbol.asyncDispose](),
  };
}
