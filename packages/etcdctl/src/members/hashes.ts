// Compares the hashes of the members' keys.
import { setTimeout as delay } from "node:timers/promises";
import { type HashKVResponse, Maintenance, type StatusResponse } from "@etcd-ts/client/wire";
import type { Connected } from "../context.ts";
import { errorText, isRpcError, isTimeout } from "../errors.ts";
import { askForStatus, otherMemberIn } from "./own-answer.ts";

/** A compaction between the hashes of two members makes them incomparable. */
const HASH_ATTEMPTS = 4;
const HASH_RETRY_MS = 500;
/** A member has this long for its hash, and on top of that the time in which a slow disk reads its database. */
const HASH_TIMEOUT_MS = 20_000;
const HASH_BYTES_PER_MS = 2_000;

/** Two members whose data is proved to differ. */
export interface Difference {
  /** Names need not be unique. */
  readonly ids: readonly [bigint, bigint];
  readonly by: "revision" | "hash";
  /** The values that prove it, as a part of a sentence. */
  readonly evidence: string;
}

export interface Comparison {
  readonly differences: readonly Difference[];
  readonly unchecked: readonly string[];
  readonly undecided?: readonly Difference["ids"][];
  readonly areHashesEqual?: boolean;
}

export interface Compared {
  readonly name: string;
  readonly id: bigint;
  readonly endpoint: string;
  readonly isLearner: boolean;
  readonly dbSize: number;
}

export const pairsOf = <T>(list: readonly T[]): (readonly [T, T])[] =>
  list.flatMap((a, i) => list.slice(i + 1).map((b) => [a, b] as const));

/** Returns undefined if the member does not answer, or if a load balancer has chosen another. */
export async function statusOf(connected: Connected, { id, endpoint }: Compared): Promise<StatusResponse | undefined> {
  const status = await askForStatus(connected, id, endpoint).catch(() => undefined);
  return status?.header?.memberId === id ? status : undefined;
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

export async function compareHashes(connected: Connected, all: readonly Compared[]): Promise<Comparison> {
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
