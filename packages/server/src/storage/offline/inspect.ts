/**
 * `inspect`: compares the remaining data directories of a cluster, to find the one to recover the cluster from. Reads
 * each directory completely, like `verify`, and modifies nothing.
 */
import { quorumOf } from "../../lib/quorum.ts";
import type { Member } from "../schema/index.ts";
import { type JobOptions, jobOf } from "../convert/job.ts";
import type { MemberDirs } from "../convert/member-dir.ts";
import { pathsToRead } from "../data-dir/data-dir.ts";
import { LogRemains, segmentsIn } from "../remains/log.ts";
import { membersOfDataDir } from "../members/read.ts";
import { type Verified, verifyDataDir } from "./verify/index.ts";

/**
 * Reason why a cluster cannot continue from a copy: the directory has lost data, belongs to another cluster or to a
 * removed member, or its member is a learner.
 */
export type CopyProblem = "damaged" | "other cluster" | "removed" | "learner";

export interface Copy extends MemberDirs {
  readonly verified: Verified;
  /** Empty if no file names the member. */
  readonly name: string;
  readonly problem: CopyProblem | undefined;
  /** The copy has all entries up to this index, and they are committed; `--force-new-cluster` continues from here. */
  readonly committedIndex: number;
  /** Number of committed entries that the newest copy has and this one lacks. */
  readonly lacks: number;
}

export interface Inspected {
  /** The newest first; those with a problem last. */
  readonly copies: readonly Copy[];
  /** The cluster to which most directories belong. */
  readonly clusterId: bigint | undefined;
  /** Voting members according to the newest copy. */
  readonly voters: readonly Member[];
  /** The newest usable copy of each voter, if these form a majority; the cluster then needs no recovery. */
  readonly quorum: readonly Copy[] | undefined;
}

interface Found extends MemberDirs {
  readonly verified: Verified;
  readonly members: readonly Member[];
  readonly commit: number;
}

/** `verify` reads a log only up to its first damage. */
async function commitPastDamage({ dataDir, walDir }: MemberDirs): Promise<number> {
  using log = await LogRemains.read(segmentsIn(pathsToRead(dataDir, walDir).walDir), jobOf({}));
  return log.commit;
}

/** Throws if a directory contains no member, or if its member is running. */
export async function inspectDataDirs(
  dirs: readonly MemberDirs[],
  options: Pick<JobOptions, "onProgress">,
): Promise<Inspected> {
  return await inspectWith(dirs, (dir) => verifyDataDir({ ...options, ...dir }));
}

/** Like {@link inspectDataDirs}, with another check of each directory. */
export async function inspectWith(
  dirs: readonly MemberDirs[],
  verify: (dir: MemberDirs) => Promise<Verified>,
): Promise<Inspected> {
  const found: Found[] = [];
  for (const dir of dirs) {
    const verified = await verify(dir);
    const { members } = await membersOfDataDir(dir);
    const commit = verified.verdict === "lost" ? await commitPastDamage(dir).catch(() => 0) : 0;
    found.push({ ...dir, verified, members, commit });
  }
  return compareCopies(found);
}

function compareCopies(found: readonly Found[]): Inspected {
  const clusterId = mostFrequent(found.map(({ verified }) => verified.clusterId));
  const copies = found.map(({ commit, ...copy }) => {
    const { verified, members } = copy;
    const self = members.find(({ id }) => id === verified.memberId);
    // The database contains only committed changes, even if the log does not show yet that they were committed.
    const committedIndex = Math.max(commit, verified.commit, verified.consistentIndex);
    return { ...copy, name: self?.name ?? "", problem: problemOf(copy, self, clusterId), committedIndex };
  });
  copies.sort(
    (a, b) =>
      Number(a.problem !== undefined) - Number(b.problem !== undefined) ||
      b.committedIndex - a.committedIndex ||
      b.verified.lastTerm - a.verified.lastTerm ||
      b.verified.lastIndex - a.verified.lastIndex,
  );
  const newest = copies[0]?.problem === undefined ? copies[0] : undefined;
  const voters = (newest?.members ?? []).filter(({ isLearner }) => !isLearner);
  const damaged = copies.find(({ problem }) => problem === "damaged");
  const highest = Math.max(newest?.committedIndex ?? 0, damaged?.committedIndex ?? 0);
  const listed = copies.map(({ members: _, ...copy }): Copy => {
    const isComparable = copy.problem !== "other cluster";
    const lacks = isComparable ? Math.max(0, highest - copy.committedIndex) : 0;
    return { ...copy, lacks };
  });
  const usable = listed.filter(({ problem }) => problem === undefined);
  // Of several copies of a member only the newest counts: an older one may have forgotten a vote.
  const startable = usable.filter(
    ({ verified: { memberId } }, i) =>
      voters.some(({ id }) => id === memberId) && usable.findIndex((copy) => copy.verified.memberId === memberId) === i,
  );
  const hasQuorum = startable.length >= quorumOf(voters.length);
  return { copies: listed, clusterId, voters, quorum: hasQuorum ? startable : undefined };
}

function problemOf(
  { verified: { verdict, clusterId }, members }: Omit<Found, "commit">,
  self: Member | undefined,
  expected: bigint | undefined,
): CopyProblem | undefined {
  if (clusterId !== undefined && clusterId !== expected) return "other cluster";
  if (clusterId === undefined || verdict === "lost") return "damaged";
  // A member that has not yet heard from its cluster knows no members.
  if (!self) return members.length > 0 ? "removed" : undefined;
  return self.isLearner ? "learner" : undefined;
}

/** Returns the first of the most frequent values. */
function mostFrequent(values: readonly (bigint | undefined)[]): bigint | undefined {
  const counts = new Map<bigint, number>();
  for (const value of values) if (value !== undefined) counts.set(value, (counts.get(value) ?? 0) + 1);
  return [...counts].sort((a, b) => b[1] - a[1])[0]?.[0];
}
