// Reads the state of members, and defragments them one after the other.
import { setTimeout as delay } from "node:timers/promises";
import { ERROR, ExitError, humanBytes, startProgress } from "@etcd-ts/cli";
import type { CallOptions } from "@etcd-ts/client";
import { Cluster, KV, Maintenance, type StatusResponse } from "@etcd-ts/client/wire";
import type { CallClient, CommandContext, Connected } from "./context.ts";
import { errorText, exitWith } from "./errors.ts";
import { readMetric } from "./metrics.ts";

export interface MemberStatus {
  readonly endpoint: string;
  readonly status: StatusResponse;
  readonly isLeader: boolean;
}

const READ_KEY = Buffer.from("health");
const QUOTA_METRIC = "etcd_server_quota_backend_bytes";
/** Timeout for operations that rewrite a database. */
export const REWRITE_TIMEOUT_MS = 3_600_000;
const CATCH_UP_TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 200;

export const quorumOf = (voters: number): number => Math.floor(voters / 2) + 1;

async function statusOf({ client, timeoutMs }: Connected, endpoint: string): Promise<MemberStatus> {
  const status = await client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint: endpoint.trim() });
  return { endpoint, status, isLeader: status.leader === status.header?.memberId };
}

const leaderLast = (members: readonly MemberStatus[]): readonly MemberStatus[] =>
  members.toSorted((a, b) => Number(a.isLeader) - Number(b.isLeader));

/**
 * Returns the status of each endpoint that answers, the leader last, and reports the others on standard error.
 * @throws ExitError if none answers
 */
export async function memberStatuses(
  { io }: CommandContext,
  connected: Connected,
  endpoints: readonly string[],
): Promise<readonly MemberStatus[]> {
  const found: MemberStatus[] = [];
  let problem: unknown;
  for (const endpoint of endpoints) {
    try {
      found.push(await statusOf(connected, endpoint));
    } catch (error) {
      problem = error;
      if (endpoints.length > 1) io.err.write(`Could not get the status of ${endpoint}: ${errorText(error)}\n`);
    }
  }
  if (found.length === 0) throw exitWith(ERROR, problem);
  return leaderLast(found);
}

/**
 * Returns the status of all members, the leader last.
 * @throws ExitError if a member does not answer, because maintenance on another one could then break the quorum
 */
export async function allMembers(connected: Connected): Promise<readonly MemberStatus[]> {
  const { client, timeoutMs } = connected;
  const { members } = await client.call(Cluster.methods.memberList, { linearizable: true }, { timeoutMs });
  const found: MemberStatus[] = [];
  for (const { id, name, clientUrls } of members) {
    const title = `member ${id.toString(16)} (${name || "not started"})`;
    const [url] = clientUrls;
    if (url === undefined) throw new ExitError(ERROR, `${title} has no client URL: nothing was changed`);
    found.push(
      await statusOf(connected, url).catch((error: unknown) => {
        throw exitWith(ERROR, error, (reason) => `${title} does not answer at ${url}: ${reason}; nothing was changed`);
      }),
    );
  }
  return leaderLast(found);
}

/** Makes a linearizable read. "Permission denied" counts as success: the leader has confirmed the read by then. */
export async function confirmRead(client: CallClient, options: CallOptions): Promise<void> {
  try {
    await client.call(KV.methods.range, { key: READ_KEY }, options);
  } catch (error) {
    if (errorText(error) !== "etcdserver: permission denied") throw error;
  }
}

/** Returns a member's quota; undefined if it does not serve metrics at this endpoint. */
export const quotaBytes = ({ tls }: Connected, endpoint: string): Promise<number | undefined> =>
  readMetric(QUOTA_METRIC, endpoint, tls).catch(() => undefined);

export type Defragmented = {
  readonly endpoint: string;
  readonly beforeBytes: number;
  readonly afterBytes: number;
};

export interface DefragmentOptions {
  /** The members to defragment, in this order. */
  readonly chosen: readonly MemberStatus[];
  /** All members of the cluster. */
  readonly members: readonly MemberStatus[];
  /** Called with a line about each member. */
  readonly log: (line: string) => void;
  /** Pause between two members. */
  readonly pauseMs?: number;
  /** Called before a member's turn. */
  readonly prepare?: (member: MemberStatus) => Promise<void>;
}

/**
 * Defragments members one after the other, each after the previous one has caught up with the cluster.
 * @throws ExitError if a member fails or does not catch up; the remaining ones are not defragmented
 */
export async function defragmentSequentially(
  { io }: CommandContext,
  connected: Connected,
  { chosen, members, log, pauseMs = 0, prepare }: DefragmentOptions,
): Promise<readonly Defragmented[]> {
  const done: Defragmented[] = [];
  for (const member of chosen) {
    const { endpoint, status } = member;
    if (done.length > 0) await delay(pauseMs);
    const progress = await startProgress(io, `defragmenting ${endpoint}`);
    try {
      await prepare?.(member);
      await connected.client.call(Maintenance.methods.defragment, {}, { timeoutMs: REWRITE_TIMEOUT_MS, endpoint });
      progress.update(`waiting until ${endpoint} has caught up`);
      const { dbSize } = await waitUntilCaughtUp(connected, endpoint, members);
      done.push({ endpoint, beforeBytes: status.dbSize, afterBytes: dbSize });
      log(`${endpoint}: defragmented from ${humanBytes(status.dbSize)} to ${humanBytes(dbSize)}`);
    } catch (error) {
      const left = chosen.length - done.length - 1;
      const consequence = `stopped, with ${left} members not yet defragmented`;
      throw exitWith(ERROR, error, (reason) => `${endpoint}: ${reason}; ${consequence}`);
    } finally {
      progress.stop();
    }
  }
  return done;
}

/** Waits until a member has applied what the cluster has committed by now. */
async function waitUntilCaughtUp(
  connected: Connected,
  endpoint: string,
  members: readonly MemberStatus[],
): Promise<StatusResponse> {
  const now = await Promise.all(members.map((member) => statusOf(connected, member.endpoint)));
  const committed = Math.max(...now.map(({ status }) => status.raftIndex));
  const deadline = performance.now() + CATCH_UP_TIMEOUT_MS;
  for (;;) {
    const { status } = await statusOf(connected, endpoint);
    if (status.leader !== 0n && status.raftAppliedIndex >= committed) return status;
    if (performance.now() > deadline) {
      throw new Error(`has not caught up after a minute: index ${status.raftAppliedIndex} of ${committed}`);
    }
    await delay(POLL_INTERVAL_MS);
  }
}
