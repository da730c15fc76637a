import {
  badArgs,
  ERROR,
  ExitError,
  flag,
  formatDuration,
  hexId,
  isPerson,
  report,
  warning,
  writeLine,
} from "@etcd-ts/cli";
import { Cluster, Maintenance, type MemberListResponse } from "@etcd-ts/client/wire";
import { listAlarms } from "../cluster/alarms.ts";
import { type CommandContext, type ConnectOptions, command } from "../context.ts";
import { errorText, exitWith } from "../errors.ts";
import { BAD_CONNECTION } from "../exit.ts";
import { confirmRead } from "../cluster/members.ts";
import type { EndpointHash, EndpointHealth, EndpointStatus } from "../print/answers.ts";
import { directUrls, isSharedUrl } from "../cluster/member-urls.ts";

export const endpoint = () =>
  command("endpoint", "<subcommand>")
    .group("Cluster", 4)
    .summary("Query endpoints")
    .examples("etcdctl endpoint health --cluster", "etcdctl endpoint status -w table")
    .flags(flag.bool("cluster", "use the client URLs of all members", { isInherited: true }))
    .subcommands(endpointHealth(), endpointStatus(), endpointHashKv());

const alarmTexts: readonly string[] = ["UNKNOWN", "NOSPACE ", "CORRUPT "];

/** Checks all endpoints concurrently and lists them in the order of their responses. */
const endpointHealth = () =>
  command("health")
    .suggestedFor("cluster-health")
    .readsOnly()
    .summary("Check endpoint health and latency")
    .examples(
      "etcdctl endpoint health",
      "etcdctl endpoint health --cluster -w table",
      "etcdctl endpoint health --voters",
    )
    .flags(flag.bool("voters", "check that every voter serves, and ignore learners", { isExtra: true }))
    .run(async (context) => {
      context.prepare();
      const printer = await context.printer();
      const checks = context.flags.bool("voters")
        ? await checkVoters(context)
        : (await chosenEndpoints(context)).map((endpoint) => healthOf(context, endpoint));
      const list: Health[] = [];
      await Promise.all(checks.map(async (check) => list.push(await check)));
      printer.print("endpointHealth", list);
      const failed = list.find(({ error }) => error !== "");
      if (failed) throw new ExitError(ERROR, "unhealthy cluster", { cause: failed.cause });
    });

interface Health extends EndpointHealth {
  readonly cause?: unknown;
}

interface Identity {
  readonly clusterId: bigint | undefined;
  readonly memberId: bigint;
}

/** Starts one check for each voter. One that has never started has no client URL, but counts towards the quorum. */
async function checkVoters(context: CommandContext): Promise<Promise<Health>[]> {
  if (context.flags.bool("cluster")) throw badArgs("--voters and --cluster cannot be used together");
  const { header, members } = await listMembers(context, { cluster: "one", refusesEmpty: true });
  const voters = members.filter(({ isLearner }) => !isLearner);
  return voters.map(async (voter) => {
    const identity = { clusterId: header?.clusterId, memberId: voter.id };
    const results = await Promise.all(directUrls(voter, members).map((url) => healthOf(context, url, identity)));
    const error = `voter ${hexId(voter.id)} has never started: start it, or remove it with \`etcdctl member remove\``;
    const unstarted = { endpoint: voter.peerUrls[0] ?? "", health: false, took: "0s", error };
    return results.find(({ health }) => health) ?? results[0] ?? unstarted;
  });
}

/** @param expected the member that must answer, because members may all advertise the same loopback address */
async function healthOf(context: CommandContext, endpoint: string, expected?: Identity): Promise<Health> {
  let took = "";
  const unhealthy = (error: string, cause?: unknown): Health => ({ endpoint, health: false, took, error, cause });
  try {
    await using connected = await context.connect({ endpoints: [endpoint], logger: "client" });
    const { client, timeoutMs } = connected;
    const start = context.io.now();
    try {
      await confirmRead(client, { timeoutMs });
    } finally {
      took = formatDuration(BigInt(Math.round((context.io.now() - start) * 1e6)));
    }
    if (expected) {
      // Unlike the status, the member list needs no role.
      const { header } = await client.call(Cluster.methods.memberList, {}, { timeoutMs });
      const unchecked = `voter ${hexId(expected.memberId)} was not reached`;
      if (header?.clusterId !== expected.clusterId) return unhealthy(`${unchecked}: another cluster answers there`);
      if (header?.memberId !== expected.memberId)
        return unhealthy(`${unchecked}: another member answers there, so check each voter on its own machine`);
    }
    try {
      const { alarms } = await listAlarms({ client, timeoutMs: timeoutMs - (context.io.now() - start) });
      if (alarms.length === 0) return { endpoint, health: true, took, error: "" };
      return unhealthy(`Active Alarm(s): ${alarms.map(({ alarm }) => alarmTexts[alarm] ?? "UNKNOWN").join("")}`);
    } catch {
      return unhealthy("Unable to fetch the alarm list");
    }
  } catch (error) {
    if (error instanceof ExitError && error.exitCode !== BAD_CONNECTION) throw error;
    return unhealthy(errorText(error), error);
  }
}

const endpointStatus = () =>
  command("status")
    .readsOnly()
    .summary("Print version, size, leader and indexes of endpoints")
    .description(
      "Columns of the simple format: endpoint, member ID, version, database size, is leader, is learner, raft term,\nraft index, raft applied index, errors.\nThe table has more columns for members of version 3.6 or later.",
    )
    .examples("etcdctl endpoint status --cluster -w table")
    .run(async (context) => {
      const endpoints = await chosenEndpoints(context);
      await using connected = await context.connect({ endpoints });
      const { client, printer, timeoutMs } = connected;
      const list: EndpointStatus[] = [];
      let cause: unknown;
      for (const endpoint of endpoints) {
        try {
          const status = await client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint: endpoint.trim() });
          list.push({ endpoint, status });
        } catch (error) {
          cause = error;
          writeLine(context.io.err, `Failed to get the status of endpoint ${endpoint} (${errorText(error)})`);
        }
      }
      printer.print("endpointStatus", list);
      if (
        isPerson(context.io) &&
        printer.isForPeople &&
        !printer.isTable &&
        list.some(({ status }) => status.storageVersion !== "")
      ) {
        context.io.err.write("These are the columns of etcdctl 3.5. For those of 3.6, add -w table.\n");
      }
      if (list.length < endpoints.length) {
        throw new ExitError(ERROR, "an endpoint did not return its status", { cause, isReported: true });
      }
    });

const endpointHashKv = () =>
  command("hashkv")
    .readsOnly()
    .summary("Print the hash of the key history of endpoints")
    .examples("etcdctl endpoint hashkv --cluster")
    .flags(flag.int64("rev", "hash up to this revision (default: latest)"))
    .run(async (context) => {
      const endpoints = await chosenEndpoints(context);
      await using connected = await context.connect({ endpoints });
      const { client, printer, timeoutMs } = connected;
      const request = { revision: context.flags.number("rev") };
      const list: EndpointHash[] = [];
      let cause: unknown;
      for (const endpoint of endpoints) {
        try {
          const options = { timeoutMs, endpoint: endpoint.trim() };
          list.push({ endpoint, hash: await client.call(Maintenance.methods.hashKv, request, options) });
        } catch (error) {
          cause = error;
          writeLine(context.io.err, `Failed to get the hash of endpoint ${endpoint} (${errorText(error)})`);
        }
      }
      printer.print("endpointHash", list);
      if (list.length < endpoints.length) throw exitWith(ERROR, cause);
    });

/** The endpoints given by flags or, with --cluster, the client URLs of all members, ordered by member ID. */
export async function chosenEndpoints(context: CommandContext): Promise<readonly string[]> {
  if (!context.flags.bool("cluster")) return context.endpoints();
  const { members } = await listMembers(context);
  const urls = members.flatMap(({ clientUrls }) => clientUrls);
  // Scripts count on a line for each URL, as etcd's tool prints it.
  const shared = context.io.err.isTerminal && urls.find((url) => isSharedUrl(url, members));
  if (shared) report(context.io.err, warning(`several members advertise ${shared}, so any of them may answer there.`));
  return urls;
}

async function listMembers(context: CommandContext, options?: ConnectOptions): Promise<MemberListResponse> {
  await using connected = await context.connect(options);
  const { client, timeoutMs } = connected;
  try {
    return await client.call(Cluster.methods.memberList, { linearizable: true }, { timeoutMs });
  } catch (error) {
    throw exitWith(ERROR, error, (reason) => `failed to fetch endpoints from etcd cluster member list: ${reason}`);
  }
}
