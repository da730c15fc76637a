// Compares the data of the members: always their revisions, and on request the hashes of their keys.
import { setTimeout as delay } from "node:timers/promises";
import { type HashKVResponse, Maintenance, type StatusResponse } from "@etcd-ts/client/wire";
import { askForStatus, otherMemberIn } from "../../members/own-answer.ts";
import type { Connected } from "../../context.ts";
import { errorText, isRpcError, isTimeout } from "../../errors.ts";
import type { Difference, MemberMeasurements } from "./measurements.ts";
import { areLevel, progressOf, proveBehind } from "./progress.ts";

/** Under constant writes, the members are asked until a round falls between two writes. */
const ROUNDS_MAX = 200;
const ROUND_PAUSE_MS = 5;
const SAMPLING_MS_MAX = 3_000;
/** A compaction between the hashes of two members makes them incomparable. */
const HASH_ATTEMPTS = 4;
const HASH_RETRY_MS = 500;
/** A member has this long for its hash, and on top of that the time in which a slow disk reads its database. */
const HASH_TIMEOUT_MS = 20_000;
const HASH_BYTES_PER_MS = 2_000;

export interface Comparison {
  readonly differences: readonly Difference[];
  readonly unchecked: readonly string[];
  readonly undecided?: readonly Difference["ids"][];
  readonly areHashesEqual?: boolean;
}

interface Compared {
  readonly name: string;
  readonly id: bigint;
  readonly endpoint: string;
  readonly isLearner: boolean;
  readonly dbSize: number;
}

const pairsOf = <T>(list: readonly T[]): (readonly [T, T])[] =>
  list.flatMap((a, i) => list.slice(i + 1).map((b) => [a, b] as const));

export async function compareMembers(
  connected: Connected,
  measured: readonly MemberMeasurements[],
  { comparesHashes }: { readonly comparesHashes: boolean },
): Promise<Comparison> {
  const members = measured.flatMap(({ name, id, endpoint, isLearner, status }) =>
    id !== undefined && endpoint !== undefined && status?.last.header?.memberId === id
      ? { name, id, endpoint, isLearner, dbSize: status.last.dbSize }
      : [],
  );
  // Behind a load balancer, another member may have answered for a voter.
  const isEveryVoter = measured.every(
    ({ id, isLearner, status, answeredBy }) =>
      isLearner || !(status || answeredBy) || members.some((each) => each.id === id),
  );
  if (members.length < 2) return { differences: [], unchecked: [], areHashesEqual: comparesHashes && isEveryVoter };
  const revisions = await compareRevisions(connected, members);
  if (!comparesHashes || revisions.differences.length > 0) return revisions;
  const hashes = await compareHashes(connected, members);
  return isEveryVoter ? hashes : { ...hashes, areHashesEqual: false };
}

/** Returns undefined if the member does not answer, or if a load balancer has chosen another. */
async function statusOf(connected: Connected, { id, endpoint }: Compared): Promise<StatusResponse | undefined> {
  const status = await askForStatus(connected, id, endpoint).catch(() => undefined);
  return status?.header?.memberId === id ? status : undefined;
}

async function compareRevisions(connected: Connected, members: readonly Compared[]): Promise<Comparison> {
  const samples = members.map((member) => ({ member, statuses: [] as StatusResponse[] }));
  const differences: Difference[] = [];
  let open = pairsOf(samples);
  const endMs = performance.now() + SAMPLING_MS_MAX;
  for (let round = 0; round < ROUNDS_MAX && open.length > 0 && performance.now() < endMs; round++) {
    if (round > 0) await delay(ROUND_PAUSE_MS);
    await Promise.all(
      samples.map(async ({ member, statuses }) => {
        for (let i = 0; i < 2; i++) {
          const status = await statusOf(connected, member);
          if (!status) return;
          statuses.push(status);
        }
      }),
    );
    open = open.filter(([a, b]) => {
      const [first, second] = [progressOf(a.statuses), progressOf(b.statuses)];
      const firstGap = proveBehind(first, second);
      const gap = firstGap ?? proveBehind(second, first);
      if (!gap) return !areLevel(first, second);
      const [behind, ahead] = firstGap ? [a.member, b.member] : [b.member, a.member];
      const evidence = `at log index ${gap.lower.index}, ${behind.name} has revision ${gap.lower.revision} and ${ahead.name} has ${gap.higher.revision}`;
      differences.push({ ids: [behind.id, ahead.id], by: "revision", evidence });
      return false;
    });
  }
  const names = [...new Set(open.flat().map(({ member }) => member.name))].join(", ");
  const unchecked = `revisions of ${names}: the members were never seen at the same log index; --hashes compares their data`;
  const undecided = open.map(([a, b]) => [a.member.id, b.member.id] as const);
  return { differences, undecided, unchecked: open.length > 0 && differences.length === 0 ? [unchecked] : [] };
}

type Hashed = HashKVResponse & Pick<Compared, "id" | "name">;

/** Asks one member after the other, because etcd applies nothing while it reads its whole database. */
async function readHashes(connected: Connected, members: readonly Compared[]): Promise<readonly Hashed[]> {
  const statuses = await Promise.all(members.map((member) => statusOf(connected, member)));
  const lowest = Math.min(...statuses.flatMap((status) => status?.header?.revision ?? []));
  const hash = ({ endpoint, dbSize }: Compared, revision: number): Promise<HashKVResponse> => {
    const timeoutMs = HASH_TIMEOUT_MS + Math.ceil(dbSize / HASH_BYTES_PER_MS);
    return connected.client.call(Maintenance.methods.hashKv, { revision }, { endpoint, timeoutMs });
  };
  const hashes: Hashed[] = [];
  for (const member of members) {
    // Some releases refuse the revision of the last compaction, even if it is the current one, or answer from a cache.
    const isCurrent = (await statusOf(connected, member))?.header?.revision === lowest && hashes.every(isAtHead);
    let answer = await hash(member, isCurrent ? 0 : lowest);
    if (isCurrent && (answer.hashRevision || answer.header?.revision) !== lowest) answer = await hash(member, lowest);
    if (otherMemberIn(answer, member.id)) throw new Error(`another member has answered for ${member.name}`);
    hashes.push({ ...answer, hashRevision: lowest, id: member.id, name: member.name });
  }
  return hashes;
}

const isAtHead = ({ header, hashRevision }: Hashed): boolean => header?.revision === hashRevision;

async function compareHashes(connected: Connected, all: readonly Compared[]): Promise<Comparison> {
  const unchecked = all.flatMap(({ name, isLearner }) =>
    isLearner ? `hash of ${name}: a learner does not report it` : [],
  );
  const voters = all.filter(({ isLearner }) => !isLearner);
  let problem = "";
  let wasDifferent = false;
  for (let attempt = 0; attempt < HASH_ATTEMPTS; attempt++) {
    if (attempt > 0) await delay(HASH_RETRY_MS);
    let hashes: readonly Hashed[];
    try {
      hashes = await readHashes(connected, voters);
    } catch (error) {
      problem = errorText(error);
      // That member may still be hashing, and a second one would stall the quorum.
      if (isRpcError(error) && isTimeout(error)) break;
      continue;
    }
    if (new Set(hashes.map(({ compactRevision }) => compactRevision)).size > 1) {
      problem = "the members are compacted up to different revisions";
      continue;
    }
    const differences = pairsOf(hashes).flatMap(([a, b]): Difference[] => {
      const evidence = `at revision ${a.hashRevision}, ${a.name} has the hash ${a.hash} and ${b.name} has ${b.hash}`;
      return a.hash === b.hash ? [] : [{ ids: [a.id, b.id], by: "hash", evidence }];
    });
    // The rows that a running compaction has not removed yet can change a hash for a moment.
    if (differences.length === 0 || wasDifferent)
      return { differences, unchecked, areHashesEqual: differences.length === 0 };
    wasDifferent = true;
    problem = "they differed once, and could not be compared again";
  }
  return { differences: [], unchecked: [...unchecked, `hashes: ${problem}`] };
}
