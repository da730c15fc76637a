/**
 * Sorts data directories by the history that they hold. IDs alone do not tell: they derive from the peer URLs and the
 * token, so members that start on empty disks found a second cluster with the IDs of the first.
 */
import { crc32 } from "node:zlib";
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { quorumOf } from "../../lib/quorum.ts";
import type { LogRemains } from "../remains/log.ts";
import type { Member } from "../schema/index.ts";
import type { Verified } from "./verify/index.ts";
import type { RowChecksums } from "./row-checksums.ts";

/** Entries that are compared at each end of what two logs have in common. */
const COMPARED_ENTRIES = 64;

/** What a comparison needs of a log. */
export interface ComparedLog
  extends Disposable,
    Pick<LogRemains, "firstIndex" | "commit" | "lastIndex" | "termOf" | "isFromEmpty"> {
  /** Returns a checksum of an entry; undefined if the log lacks it, or a snapshot has replaced its result. */
  signatureOf(index: number): number | undefined;
}

export interface Trace {
  readonly verified: Verified;
  readonly members: readonly Member[];
  /** The IDs of former members. */
  readonly removed: ReadonlySet<bigint>;
  /** Undefined if it cannot be read, or if there is nothing to compare it with. */
  readonly log: ComparedLog | undefined;
  /** The highest committed index that undamaged data shows. */
  readonly provenIndex: number;
  /** For a member that takes writes: the index that it had committed before any of the directories was read. */
  readonly earlierCommit?: number | undefined;
  /** The revision at the consistent index; undefined if the database is damaged. */
  readonly revision: number | undefined;
  /** Whether the files show that no key was ever written. */
  readonly isKeyless: boolean;
  readonly rows: RowChecksums;
  /** The log may have writes that the database lacks. */
  readonly hasUnappliedWrites: boolean;
}

export interface Histories<T> {
  /** The directories of each cluster, the newest first. Those that tell nothing of a cluster are in none. */
  readonly clusters: readonly (readonly T[])[];
  /** Directories that have lost entries which their members had acknowledged. */
  readonly outdated: ReadonlySet<T>;
  /** Directories that nothing tells apart from their cluster's newest one, but that nothing links to it either. */
  readonly unproven: ReadonlySet<T>;
}

const isDamaged = ({ verified }: Trace): boolean => verified.judgement?.state === "damaged";
const lists = ({ members }: Trace, id: bigint | undefined): boolean => members.some((member) => member.id === id);

/** A gap in an intact log is a snapshot from a leader, which has replaced the result of all earlier entries. */
const isInEffect = (log: LogRemains, index: number): boolean =>
  log.isUnbroken(index - 1, log.problems.length > 0 ? index : Math.max(index, log.commit));

export const comparedLog = (log: LogRemains): ComparedLog => ({
  firstIndex: log.firstIndex,
  commit: log.commit,
  lastIndex: log.lastIndex,
  isFromEmpty: log.isFromEmpty,
  termOf: (index) => log.termOf(index),
  signatureOf(index) {
    const term = isInEffect(log, index) ? log.termOf(index) : undefined;
    // Each member writes the entries of term 1 from its own flags.
    if (term === undefined || term === 1) return term;
    return crc32(log.entryAt(log.countUpTo(index) - 1).data ?? EMPTY_BYTES, crc32(String(term)));
  },
  [Symbol.dispose]: () => log[Symbol.dispose](),
});

/** Returns undefined unless both logs have the entry. */
function hasSameEntry(a: Trace, b: Trace, index: number): boolean | undefined {
  const signatures = [a, b].map(({ log }) => log?.signatureOf(index));
  return signatures.includes(undefined) ? undefined : signatures[0] === signatures[1];
}

/** Returns the last entry that is known to be committed. The database often shows a later one than the log does. */
const lastCommitted = ({ log, provenIndex }: Trace): number => Math.min(provenIndex, log?.lastIndex ?? 0);

/** A comparison reads only the entries near the marks of the compared directories. */
export const marksOf = (trace: Trace): number[] =>
  trace.log
    ? [trace.log.firstIndex ?? 1, lastCommitted(trace), trace.log.lastIndex, trace.verified.lastIndex]
    : [trace.verified.lastIndex];

/** Returns the indexes near the marks at which a log may have entries. */
export function indexesNear(marks: readonly number[], { firstIndex = 1, lastIndex }: ComparedLog): number[] {
  const near = (mark: number): number[] => {
    const first = Math.max(firstIndex, mark - COMPARED_ENTRIES);
    return Array.from({ length: Math.min(lastIndex, mark + COMPARED_ENTRIES) - first + 1 }, (_, i) => first + i);
  };
  return [...new Set(marks.flatMap(near))];
}

function haveOtherEntries(a: Trace, b: Trace): boolean {
  if (!a.log || !b.log) return false;
  const first = Math.max(a.log.firstIndex ?? 1, b.log.firstIndex ?? 1);
  const last = Math.min(lastCommitted(a), lastCommitted(b));
  for (let i = 0; i < COMPARED_ENTRIES && first + i <= last; i++) {
    if (hasSameEntry(a, b, first + i) === false || hasSameEntry(a, b, last - i) === false) return true;
  }

  // Uncommitted entries may differ, but a term has one leader, which writes one entry for each index.
  for (let index = last + 1; index <= last + COMPARED_ENTRIES; index++) {
    if (a.log.termOf(index) === b.log.termOf(index) && hasSameEntry(a, b, index) === false) return true;
  }
  return false;
}

/** In one history, a later entry never has a lower term, and never leads to a lower revision. */
function hasMoreFromLess(a: Trace, b: Trace): boolean {
  const termOf = (trace: Trace): number | undefined => trace.log?.termOf(lastCommitted(trace));
  const hasHigherTerm =
    lastCommitted(a) <= lastCommitted(b) && (termOf(a) ?? 0) > (termOf(b) ?? Number.POSITIVE_INFINITY);
  const hasHigherRevision =
    a.verified.consistentIndex <= b.verified.consistentIndex &&
    (a.revision ?? 0) > (b.revision ?? Number.POSITIVE_INFINITY);
  return hasHigherTerm || hasHigherRevision;
}

/** A leader has all entries that earlier terms have committed, unless its voters had lost them. */
function hasReplacedCommitted(a: Trace, b: Trace): boolean {
  const index = Math.min(a.log?.lastIndex ?? 0, lastCommitted(b));
  return hasSameEntry(a, b, index) === false && (a.log?.termOf(index) ?? 0) > b.verified.lastTerm;
}

const shareEntry = (a: Trace, b: Trace): boolean =>
  hasSameEntry(a, b, Math.min(lastCommitted(a), lastCommitted(b))) === true;

const haveOtherRows = (a: Trace, b: Trace): boolean =>
  a.rows.entries().some(([revision, checksum]) => (b.rows.get(revision) ?? checksum) !== checksum);

/** Older rows prove nothing, because a restore shares them with the cluster that its snapshot came from. */
const hasNewestRowOf = (lower: Trace, { rows }: Trace): boolean =>
  !lower.hasUnappliedWrites && lower.rows.has(lower.revision ?? 0) && rows.has(lower.revision ?? 0);

/** No client writes in term 1, so those keys are from a snapshot, and a log that began without keys would repeat them. */
const isRestoreBeside = (restored: Trace, other: Trace): boolean =>
  restored.log?.termOf(restored.log.lastIndex) === 1 && (restored.revision ?? 0) > 1 && other.log?.isFromEmpty === true;

const hasRemoved = ({ removed }: Trace, { verified }: Trace): boolean => removed.has(verified.memberId ?? 0n);

function areApart(a: Trace, b: Trace): boolean {
  const ids = [a.verified.clusterId, b.verified.clusterId];
  const haveOtherIds = ids.includes(undefined)
    ? a.members.length > 0 && b.members.length > 0 && !a.members.some(({ id }) => lists(b, id))
    : ids[0] !== ids[1];
  if (haveOtherIds || haveOtherEntries(a, b)) return true;
  // A removed member applies nothing more, unless it was started with --force-new-cluster.
  if (hasRemoved(a, b) && hasRemoved(b, a) && lists(a, a.verified.memberId) && lists(b, b.verified.memberId))
    return true;
  if ([isRestoreBeside, hasMoreFromLess, hasReplacedCommitted].some((shows) => shows(a, b) || shows(b, a))) return true;
  // Where the logs agree, a row that differs is corruption, which etcd's hashes find.
  return !shareEntry(a, b) && haveOtherRows(a, b);
}

/** Returns whether a fact shows that two directories which are not apart have one history. */
function areLinked(a: Trace, b: Trace): boolean {
  const [lower, higher] = a.provenIndex <= b.provenIndex ? [a, b] : [b, a];
  return lower.isKeyless || shareEntry(a, b) || hasNewestRowOf(lower, higher);
}

/** Two directories that continue the same older one may still differ, so links count only from newer to older. */
function unprovenIn<T extends Trace>([newest, ...others]: readonly T[]): T[] {
  const proven = newest ? [newest] : [];
  for (const each of others) if (proven.some((newer) => areLinked(newer, each))) proven.push(each);
  return others.filter((each) => !proven.includes(each));
}

/** Each committed entry is in the logs of a majority. Returns the majority that lacks one, if there is one. */
function majorityBehind<T extends Trace>(newest: T, cluster: readonly T[]): T[] {
  // A running member may have been read before the newest one got its last entries.
  const committed = Math.max(
    ...cluster.map(({ provenIndex, earlierCommit = provenIndex }) => Math.min(provenIndex, earlierCommit)),
  );
  const behind = cluster.filter(
    (each) =>
      !isDamaged(each) &&
      each.verified.lastIndex < committed &&
      cluster.find(({ verified }) => verified.memberId === each.verified.memberId) === each,
  );
  const votersOf = ({ members }: T): Member[] => members.filter(({ isLearner }) => !isLearner);
  const isInMajority = (one: T, voters: readonly Member[], counts: (peer: T) => boolean): boolean => {
    const peers = behind.filter((each) => voters.some(({ id }) => id === each.verified.memberId));
    return peers.includes(one) && peers.filter(counts).length >= quorumOf(voters.length);
  };
  // The cluster may have grown or shrunk since, so the voters of their own time count too.
  return behind.filter((one) => {
    const voters = votersOf(one);
    const hasSameVoters = (peer: T): boolean =>
      votersOf(peer).length === voters.length && voters.every(({ id }) => lists(peer, id));
    return isInMajority(one, voters, hasSameVoters) || isInMajority(one, votersOf(newest), () => true);
  });
}

export function splitByHistory<T extends Trace>(traces: readonly T[]): Histories<T> {
  const groups: T[][] = [];
  for (const trace of traces.toSorted((a, b) => b.provenIndex - a.provenIndex)) {
    if (trace.verified.clusterId === undefined && trace.members.length === 0) continue;
    const fitting = groups.filter((group) => !group.some((other) => areApart(trace, other)));
    const group = fitting.find(([newest]) => newest && lists(newest, trace.verified.memberId)) ?? fitting[0];
    if (group) group.push(trace);
    else groups.push([trace]);
  }
  const outdated = new Set<T>();
  const clusters = groups.flatMap((group) => {
    const newest = group[0] as T;
    const behind = majorityBehind(newest, group);
    // Without a proof that their logs are a part of the newest one, they may have writes of their own.
    const isPart = behind.every(
      (each) => hasSameEntry(each, newest, each.verified.lastIndex) ?? hasNewestRowOf(each, newest),
    );
    if (!isPart) return [group.filter((each) => !behind.includes(each)), behind];
    for (const each of behind) outdated.add(each);
    return [group];
  });
  return { clusters, outdated, unproven: new Set(clusters.flatMap(unprovenIn)) };
}
