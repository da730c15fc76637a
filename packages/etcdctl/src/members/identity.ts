// Finds out whether endpoints belong to one cluster. IDs alone do not tell: they derive from the peer URLs and the token,
// so the same restore on several machines makes several clusters with equal IDs.
import { hexId, terminalText } from "@etcd-ts/cli";
import { Cluster, Maintenance, type ResponseHeader } from "@etcd-ts/client/wire";
import type { CallClient, CommandContext } from "../context.ts";

export interface Identified {
  readonly endpoint: string;
  readonly header: ResponseHeader | undefined;
}

/** Returns what only rises on one member, and what only changes with its cluster. Undefined if another member answers. */
async function stateOf(client: CallClient, { endpoint, header }: Identified, timeoutMs: number) {
  const options = { endpoint, timeoutMs };
  const [status, list] = await Promise.all([
    client.call(Maintenance.methods.status, {}, options).catch(() => undefined),
    client.call(Cluster.methods.memberList, { linearizable: false }, options).catch(() => undefined),
  ]);
  const isOwn = (answer: { readonly header: ResponseHeader | undefined } | undefined): boolean =>
    answer?.header?.memberId === header?.memberId;
  const self = isOwn(list) ? list?.members.find(({ id }) => id === header?.memberId) : undefined;
  return {
    title: self && `${self.name} at ${self.clientUrls.join(",")}`,
    counters: isOwn(status) ? { revision: status!.header!.revision, "log index": status!.raftAppliedIndex } : undefined,
  };
}

/** Asks `other` between two questions to `first`. If both are one member, its answer lies between those two. */
async function disagreement(client: CallClient, [first, other]: readonly [Identified, Identified], timeoutMs: number) {
  const before = await stateOf(client, first, timeoutMs);
  const between = await stateOf(client, other, timeoutMs);
  const after = await stateOf(client, first, timeoutMs);
  if (between.title && before.title && before.title === after.title && between.title !== before.title) {
    return `it is ${between.title}, and that one is ${before.title}`;
  }
  if (!before.counters || !between.counters || !after.counters) return undefined;
  for (const name of ["revision", "log index"] as const) {
    const [low, value, high] = [before.counters[name], between.counters[name], after.counters[name]];
    if (low <= high && (value < low || value > high)) return `its ${name} is ${value}, and that one's is ${high}`;
  }
  return undefined;
}

/** Returns the endpoints that have the IDs of an earlier one but are another process, each with the proof. */
export async function findTwins(
  client: CallClient,
  answers: readonly Identified[],
  timeoutMs: number,
): Promise<ReadonlyMap<string, string>> {
  const twins = answers.map(async (answer): Promise<[string, string][]> => {
    const { clusterId, memberId } = answer.header ?? {};
    const first = answers.find(({ header }) => header?.clusterId === clusterId && header?.memberId === memberId);
    if (!answer.header || !first || first.endpoint === answer.endpoint) return [];
    const proof = await disagreement(client, [first, answer], timeoutMs);
    return proof ? [[answer.endpoint, `has the IDs of ${first.endpoint}, but is a separate cluster: ${proof}`]] : [];
  });
  return new Map((await Promise.all(twins)).flat());
}

/** Returns the proof that the client's endpoints belong to several clusters; undefined if there is none. */
export async function severalClusters(client: CallClient, timeoutMs: number): Promise<string | undefined> {
  const asked = client.endpoints.map(async (given): Promise<Identified[]> => {
    const endpoint = given.trim();
    const status = await client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint }).catch(() => undefined);
    return status ? [{ endpoint, header: status.header }] : [];
  });
  const answers = (await Promise.all(asked)).flat();
  if (new Set(answers.map(({ header }) => header?.clusterId)).size > 1) {
    return terminalText(
      answers.map(({ endpoint, header }) => `${endpoint} is in ${hexId(header?.clusterId ?? 0n)}`).join(", "),
    );
  }
  const twins = [...(await findTwins(client, answers, timeoutMs))];
  return twins.length === 0 ? undefined : terminalText(twins.map((twin) => twin.join(" ")).join("; "));
}

/** For the `defrag --cluster` of etcd, which works on the cluster of whichever endpoint answers. */
export async function warnOfSeveralClusters(context: CommandContext): Promise<void> {
  const endpoints = await context.endpoints();
  if (endpoints.length < 2) return;
  await using connected = await context.connect({ endpoints, isProbe: true });
  // --command-timeout is often minutes here, too long to wait for an endpoint that is down.
  const proof = await severalClusters(connected.client, context.flags.milliseconds("dial-timeout"));
  if (proof === undefined) return;
  context.io.err.write(
    `Warning: the endpoints belong to different clusters, and --cluster takes only one of them: ${proof}\n`,
  );
}
