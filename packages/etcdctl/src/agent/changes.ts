// The changes that the cluster commands make through etcd's API. Each request names the voters to use.
import { hexId } from "@etcd-ts/cli";
import { Cluster, Maintenance } from "@etcd-ts/client/wire";
import { MemberMetrics } from "../members/member-metrics.ts";
import { confirmRead } from "../members/members.ts";
import { checkedUrls } from "../members/arguments.ts";
import { checkPeerAddresses } from "../members/peer-addresses.ts";
import { checkNewMember, replacementRequirement, untilHealthy } from "../members/replacement.ts";
import type { CommandContext, Connected } from "../context.ts";
import { kindOf } from "../errors.ts";
import { requireRoot } from "../maintenance/plan.ts";
import { survey } from "../maintenance/survey.ts";
import { type MemberRecord, recordOf } from "./view.ts";

interface At {
  readonly endpoints: readonly string[];
}

const idOf = (hex: string): bigint => BigInt(`0x${hex}`);
const open = (context: CommandContext, { endpoints }: At): Promise<Connected> =>
  context.connect({ endpoints, cluster: "any", isProbe: true });

export async function moveLeader(request: At & { readonly to: string }, context: CommandContext): Promise<null> {
  await using connected = await open(context, request);
  const { client, timeoutMs } = connected;
  await client.call(Maintenance.methods.moveLeader, { targetId: idOf(request.to) }, { timeoutMs });
  return null;
}

export interface Admission extends At {
  /** The member that the new one replaces. */
  readonly oldId: string | undefined;
  readonly name: string;
  readonly urls: string;
  /** The last step to take. */
  readonly upTo: "checks" | "removal" | "addition";
}

/** Makes the checks of `member replace`, removes the old member, and adds a learner. Returns its ID. */
export async function admit(request: Admission, context: CommandContext): Promise<string | null> {
  await using connected = await open(context, request);
  const { client, timeoutMs } = connected;
  const { oldId, name, urls, endpoints } = request;
  await requireRoot(connected);
  const { members } = await client.call(Cluster.methods.memberList, { linearizable: true }, { timeoutMs });
  const old = members.find(({ id }) => hexId(id) === oldId);
  const found = await survey(connected, endpoints, old ? [{ member: old, problem: "is to be replaced" }] : []);

  const replacement = { old, name, urls, isLearner: true };
  checkNewMember(replacement);
  (await replacementRequirement(await MemberMetrics.open(connected, []), found, replacement))(found);
  await checkPeerAddresses(members, replacement);
  if (request.upTo === "checks") return null;

  if (old) await untilHealthy(() => client.call(Cluster.methods.memberRemove, { id: old.id }, { timeoutMs }));
  if (request.upTo === "removal") return null;

  const learner = { peerUrls: checkedUrls(urls), isLearner: true };
  const { member } = await untilHealthy(() => client.call(Cluster.methods.memberAdd, learner, { timeoutMs }));
  return hexId(member?.id ?? 0n);
}

/** A committed entry that a member has applied, and the members at that entry. */
export interface RaftPosition {
  readonly memberId: string;
  readonly index: number;
  readonly term: number;
  readonly members: readonly MemberRecord[];
}

/** After a linearizable read, the member has applied an entry of the current term. Returns null if the term changes. */
export async function raftPosition(request: At, context: CommandContext): Promise<RaftPosition | null> {
  await using connected = await open(context, request);
  const { client, timeoutMs } = connected;
  const before = await client.call(Maintenance.methods.status, {}, { timeoutMs });
  await confirmRead(client, { timeoutMs });
  const { members } = await client.call(Cluster.methods.memberList, { linearizable: false }, { timeoutMs });
  const {
    header,
    raftAppliedIndex: index,
    raftTerm: term,
  } = await client.call(Maintenance.methods.status, {}, { timeoutMs });
  if (term !== before.raftTerm) return null;
  return { memberId: hexId(header?.memberId ?? 0n), index, term, members: members.map(recordOf) };
}

/** Returns false if the learner has not caught up yet. */
export async function promote(request: At & { readonly id: string }, context: CommandContext): Promise<boolean> {
  await using connected = await open(context, request);
  const { client, timeoutMs } = connected;
  try {
    await untilHealthy(() => client.call(Cluster.methods.memberPromote, { id: idOf(request.id) }, { timeoutMs }));
    return true;
  } catch (error) {
    if (kindOf(error) === "LearnerNotReady") return false;
    throw error;
  }
}
