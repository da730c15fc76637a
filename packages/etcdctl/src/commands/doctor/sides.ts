// Finds out whether the endpoints serve several clusters, and what each of them holds.
import { hexId } from "@etcd-ts/cli";
import { Cluster, KV, Maintenance, type StatusResponse } from "@etcd-ts/client/wire";
import { confirmRead } from "../../members/members.ts";
import { openObserver } from "../../members/observer.ts";
import type { Target } from "../../members/targets.ts";
import type { CommandContext, Connected } from "../../context.ts";
import { isLeader, type MemberMeasurements, type Side } from "./measurements.ts";

export interface Answer {
  readonly target: Target;
  readonly status: StatusResponse | undefined;
}

const ALL_KEYS = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0), countOnly: true, serializable: true };

const clusterOf = ({ target, status }: Answer): bigint | undefined => status?.header?.clusterId ?? target.ownClusterId;
const indexOf = ({ status }: Answer): number => status?.raftIndex ?? 0;

/**
 * After a linearizable read, a leader has each entry that was committed before. Returns the members that have more, as
 * the survivor does beside a majority that has started on empty disks.
 */
async function aheadOfLeader({ client, timeoutMs }: Connected, answers: readonly Answer[]): Promise<Answer[]> {
  const leaders = answers.filter(({ status }) => status && status.leader === status.header?.memberId);
  const [leader] = leaders.sort((a, b) => indexOf(a) - indexOf(b));
  const endpoint = leader?.target.endpoint;
  if (!leader || endpoint === undefined || answers.every((each) => indexOf(each) <= indexOf(leader))) return [];
  try {
    await confirmRead(client, { timeoutMs, endpoint });
    const { header, raftIndex } = await client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint });
    return header?.memberId === leader.status?.leader ? answers.filter((each) => indexOf(each) > raftIndex) : [];
  } catch {
    return [];
  }
}

/** Each cluster needs a login of its own. */
const logInAt = async (context: CommandContext, endpoint: string): Promise<Connected> =>
  (await openObserver(context, (options) => context.connect({ ...options, endpoints: [endpoint] }))).connected;

/**
 * Asks an endpoint that has not accepted the user's token. A token has a log index of its cluster, and a member of
 * another one waits for that index without an answer.
 */
export async function clusterBehindLogin(context: CommandContext, endpoint: string): Promise<bigint | undefined> {
  try {
    await using connected = await logInAt(context, endpoint);
    const options = { timeoutMs: connected.timeoutMs, endpoint };
    return (await connected.client.call(Cluster.methods.memberList, { linearizable: false }, options)).header
      ?.clusterId;
  } catch {
    return undefined;
  }
}

async function ask(context: CommandContext, endpoint: string) {
  await using connected = await logInAt(context, endpoint);
  const { client, timeoutMs } = connected;
  const options = { timeoutMs, endpoint };
  const [status, list, range] = await Promise.all([
    client.call(Maintenance.methods.status, {}, options).catch(() => undefined),
    client.call(Cluster.methods.memberList, { linearizable: false }, options).catch(() => undefined),
    client.call(KV.methods.range, ALL_KEYS, options).catch(() => undefined),
  ]);
  return { status, members: list?.members.map(({ id, name }) => name || hexId(id)).sort(), keys: range?.count };
}

/** A count reads the whole index, so it is made only where the operator must judge the majority's data. */
export async function keysAtLeader(
  context: CommandContext,
  members: readonly MemberMeasurements[],
): Promise<number | undefined> {
  const endpoint = members.find(isLeader)?.endpoint;
  if (endpoint === undefined || !members.some(({ outage }) => outage?.silence === "not serving")) return undefined;
  return (await ask(context, endpoint).catch(() => undefined))?.keys;
}

async function sideOf(context: CommandContext, answers: readonly Answer[]): Promise<Side> {
  const isLearner = ({ status }: Answer): number => Number(status?.isLearner ?? false);
  const newest = answers.toSorted((a, b) => isLearner(a) - isLearner(b) || indexOf(b) - indexOf(a))[0] as Answer;
  const { name, endpoint = "" } = newest.target;
  const asked = await ask(context, endpoint).catch(() => undefined);
  const status = asked?.status ?? newest.status;
  return {
    clusterId: clusterOf(newest) ?? 0n,
    names: answers.map(({ target }) => target.name),
    source: { name, endpoint, canSave: status?.leader !== 0n && !status?.isLearner },
    members: asked?.members,
    revision: status?.header?.revision,
    keys: asked?.keys,
  };
}

/** Returns nothing for one cluster. Otherwise the first is `clusterId`, whose members were examined. */
export async function findSides(
  context: CommandContext,
  connected: Connected,
  all: readonly Answer[],
  clusterId: bigint | undefined,
): Promise<Side[]> {
  const answers = all.filter((each) => clusterOf(each) && each.target.twin === undefined);
  const ids = new Set([clusterId, ...answers.map(clusterOf)]);
  const [own = [], ...others] = [...ids].map((id) => answers.filter((each) => clusterOf(each) === id));
  const ahead = await aheadOfLeader(connected, own);
  const twins = all.flatMap((each) => (each.target.twin === undefined ? [] : [[each]]));
  const groups = [own.filter((each) => !ahead.includes(each)), ahead, ...others, ...twins].filter(
    (group) => group.length > 0,
  );
  return groups.length < 2 ? [] : Promise.all(groups.map((group) => sideOf(context, group)));
}
