/**
 * Puts the history of the keys together from the leaves of one tree, and from the loose leaves that it does not reach.
 *
 * A row never changes, so a copy in any page is a true part of the history. But a compaction may have removed it since,
 * together with the later deletion of its key. Loose rows are therefore used only where the tree has a hole, and only
 * if no leaf shows that they were removed: a leaf has all rows between its first and last one that existed at its time.
 */
import type { DatabaseRemains, RowSink, Tree } from "../storage/internal.ts";
import { appendSpan, type KeyDoubt, overlaps } from "./doubts.ts";
import type { Evidence } from "./evidence.ts";
import { FOLLOWS, LOOSE, MARKER, Rows, STRAY, TOMBSTONE, UNSURE } from "./rows.ts";
import { type Span, Timeline } from "./timeline.ts";

const PROBLEMS_MAX = 20;

export interface History {
  readonly rows: Rows;
  /** Later rows were not found in the database, but made from entries. */
  readonly foundCount: number;
  /** The rows to use, by revision. */
  readonly order: readonly number[];
  readonly timeline: Timeline;
  /** The revision of the last row of the tree, or of the last compaction. */
  readonly treeHead: number;
  /** Revisions of which the tree may lack rows. The last span is endless if the end of the tree is missing. */
  readonly holes: readonly Span[];
  /** The parts of the holes that no loose leaf covers either. */
  readonly uncovered: readonly Span[];
  /** What loose leaves say about keys, with the revision of the row in question. */
  readonly keyDoubts: readonly { readonly keyId: number; readonly doubt: KeyDoubt; readonly revision: number }[];
  /** The last known puts of keys, if a compaction has removed them and the log is damaged after them. */
  readonly removedByLostEntries: readonly number[];
  /** The revision of the last row of the tree. */
  readonly lastOfTree: number;
  /** The highest revision that some leaf shows to have been removed. */
  readonly removedUpTo: number;
  readonly problems: readonly string[];
}

export interface HistorySource {
  readonly database: DatabaseRemains | undefined;
  /** Without a tree, all leaves are loose. */
  readonly tree: Tree | undefined;
  /** Rows up to this revision may have been removed. */
  readonly compactRevision: number;
  /** The same for leaves that are newer than the root of the tree, and may come from a later compaction. */
  readonly laterCompactRevision: number;
  /** Whether the tree is known to lack rows where it looks whole. Any two of its leaves may then have a hole between them. */
  readonly isDistrusted: boolean;
}

/** The rows of the tree are those up to `treeCount`. `holesBefore` has the rows that follow damage. */
interface Found {
  readonly rows: Rows;
  readonly treeCount: number;
  readonly holesBefore: Set<number>;
  readonly problems: string[];
}

async function findRows({ keys, pace, remains }: Evidence, source: HistorySource): Promise<Found> {
  const { database, tree, isDistrusted } = source;
  const rows = new Rows(keys, database);
  const holesBefore = new Set<number>(tree ? [] : [0]);
  const problems: string[] = [];
  if (!database) return { rows, treeCount: 0, holesBefore, problems };
  const isHashed = remains.hasRightHash === true;
  let origin = 0;
  let follows = 0;
  const sink: RowSink = {
    row(cursor, position, isSuspect) {
      const row = rows.addFound(cursor, position, origin | follows | (isSuspect && !isHashed ? UNSURE : 0));
      if (row === undefined) return sink.damage("a row of the keys is invalid");
      if (row > 0 && rows.compare(row - 1, row) >= 0 && (follows || !origin)) {
        rows.count--;
        return sink.damage("a row of the keys is out of order");
      }
      follows = FOLLOWS;
    },
    endLeaf() {
      follows = 0;
    },
    damage(problem) {
      follows = 0;
      if (origin) return;
      holesBefore.add(rows.count);
      if (problems.length < PROBLEMS_MAX && !problems.includes(problem)) problems.push(problem);
    },
  };
  const startBytes = database.bytesRead;
  const run = async <T>(steps: Generator<void, T>): Promise<T> => {
    for (let step = steps.next(); ; step = steps.next()) {
      if (step.done) return step.value;
      await pace.pause("reading the database", database.bytesRead - startBytes, database.sizeBytes);
    }
  };
  const accepted = tree ? await run(tree.walk(sink)) : new Set<number>();
  const treeCount = rows.count;
  origin = LOOSE;
  // While a member sends a snapshot, it goes on writing to the free pages, which then have rows of a later time.
  if (!isHashed || holesBefore.size > 0) await run(database.scan(sink, accepted));
  origin = LOOSE | STRAY;
  const isTreeWhole = holesBefore.size === 0 && !isDistrusted && (isHashed || tree?.origin === "newest");
  if (database.strays && !isTreeWhole) await run(database.strays(sink, rows.positions()));
  return { rows, treeCount, holesBefore, problems };
}

/** Returns whether rows must be missing between two rows, of which the first may be -1 for none. */
function hasGap(rows: Rows, before: number, after: number, compactRevision: number): boolean {
  const [previous, main] = [before < 0 ? 1 : rows.mainOf(before), rows.mainOf(after)];
  if (main <= compactRevision || rows.has(after, MARKER)) return false;
  if (main === previous) return rows.sub[after] !== (rows.sub[before] as number) + 1;
  return main > Math.max(previous, compactRevision) + 1 || rows.sub[after] !== 0;
}

/** Returns for each position in `sorted` how many leaves reach from there to the next position. */
function countLeavesAcross(rows: Rows, sorted: readonly number[]): Int32Array {
  const groupOf = new Int32Array(rows.count);
  for (let i = 0, first = 0; i < sorted.length; i++) {
    if (rows.compare(sorted[first] as number, sorted[i] as number) !== 0) first = i;
    groupOf[sorted[i] as number] = first;
  }
  const across = new Int32Array(sorted.length + 1);
  const add = (at: number, change: number): void => {
    across[at] = (across[at] as number) + change;
  };
  for (let row = 1; row < rows.count; row++) {
    if (!rows.has(row, FOLLOWS)) continue;
    add(groupOf[row - 1] as number, 1);
    add(groupOf[row] as number, -1);
  }
  for (let i = 1; i < across.length; i++) add(i, across[i - 1] as number);
  return across;
}

export async function readHistory(evidence: Evidence, source: HistorySource): Promise<History> {
  const { rows, treeCount, holesBefore, problems } = await findRows(evidence, source);
  const { compactRevision } = source;
  const { requests, remains, keys } = evidence;
  const sorted = Array.from({ length: rows.count }, (_, row) => row).sort((a, b) => rows.compare(a, b));
  const timeline = new Timeline(rows, sorted, requests, remains.log.isFromEmpty);
  const lastOfTree = treeCount > 0 ? rows.mainOf(treeCount - 1) : 1;
  const treeHead = Math.max(lastOfTree, source.tree ? compactRevision : 0);
  for (let row = 0; row < treeCount; row++) {
    if (holesBefore.has(row) || !hasGap(rows, row - 1, row, compactRevision)) continue;
    holesBefore.add(row);
    if (problems.length < PROBLEMS_MAX) problems.push(`rows are missing before revision ${rows.mainOf(row)}`);
  }
  for (let row = 0; source.isDistrusted && row < treeCount; row++) {
    if (!rows.has(row, FOLLOWS) && hasGap(rows, row - 1, row, 0)) holesBefore.add(row);
  }
  const holes: Span[] = [];
  for (const row of [...holesBefore].sort((a, b) => a - b)) {
    const from = row > 0 ? rows.mainOf(row - 1) : 2;
    appendSpan(holes, { from, to: row < treeCount ? rows.mainOf(row) : Number.POSITIVE_INFINITY });
  }

  const isLogged = (row: number): boolean => rows.isPut(row) && requests.puts.has(rows.digest(row));
  const across = countLeavesAcross(rows, sorted);
  const order: number[] = [];
  const uncovered: Span[] = [];
  /** For each key, its last row that a compaction has removed. */
  const lastRemoved = new Int32Array(keys.count).fill(-1);
  const keyDoubts: History["keyDoubts"][number][] = [];
  const removableUpTo = Math.max(compactRevision, source.laterCompactRevision);
  let removedUpTo = 0;
  const isLonger = sorted.length > 0 && rows.mainOf(sorted.at(-1) as number) > treeHead;
  for (let at = 0, end = 0, nextOfTree = 0; at < sorted.length; at = end) {
    const first = sorted[at] as number;
    let followers = 0;
    for (; end < sorted.length && rows.compare(first, sorted[end] as number) === 0; end++) {
      if (rows.has(sorted[end] as number, FOLLOWS)) followers++;
    }
    const row = end - at === 1 ? first : bestCopy(rows, sorted.slice(at, end), isLogged, holes.length > 0);
    if (isLogged(row)) rows.set(row, UNSURE, false);
    const main = rows.mainOf(row);
    const isInHole = holesBefore.has(nextOfTree) || (nextOfTree === treeCount && isLonger);
    const leavesBefore = at > 0 ? (across[at - 1] as number) : 0;
    const previous = sorted[at - 1] ?? -1;
    if (isInHole && leavesBefore === 0 && hasGap(rows, previous, row, 0)) {
      const from = previous < 0 ? 2 : Math.min(rows.mainOf(previous) + 1, main);
      appendSpan(uncovered, { from, to: rows.sub[row] === 0 ? main - 1 : main });
    }
    if (leavesBefore > followers) removedUpTo = main;
    const isRemoved = main <= removableUpTo && leavesBefore > followers;
    if (first < treeCount) {
      nextOfTree++;
      order.push(row);
      if (isRemoved) lastRemoved[rows.keyIdOf(row)] = row;
    } else if (isInHole && !isRemoved) order.push(row);
    else if (main <= removableUpTo) lastRemoved[rows.keyIdOf(row)] = row;
  }
  const lastFound = sorted.length > 0 ? rows.mainOf(sorted.at(-1) as number) : 1;
  if (holesBefore.has(treeCount) && source.tree) appendSpan(uncovered, { from: lastFound + 1, to: compactRevision });

  // A key whose last known row was removed has been deleted, unless a later row is lost.
  const newest = rows.newestOfEachKey(order);
  const deleted = new Set<number>();
  const removedByLostEntries: number[] = [];
  for (const [keyId, removed] of lastRemoved.entries()) {
    const row = newest[keyId] as number;
    if (removed < 0 || (row >= 0 && (rows.compare(removed, row) < 0 || !rows.isPut(row)))) continue;
    const revision = rows.mainOf(removed);
    const isDeleted = row >= 0 && (rows.has(row, LOOSE) || isLogged(removed) || holes.length > 0);
    if (row >= 0 && !rows.has(row, LOOSE) && revision <= compactRevision)
      keyDoubts.push({ keyId, doubt: "revived", revision });
    if (isDeleted) deleted.add(keyId);
    const isLaterRowLost = overlaps(uncovered, { from: revision, to: Number.POSITIVE_INFINITY });
    const [before] = timeline.around(revision);
    const isInLog = before !== undefined && remains.log.isUnbroken(before.index, remains.log.lastIndex);
    if (before && !isInLog && rows.isPut(removed)) removedByLostEntries.push(removed);
    if (isLaterRowLost && !isInLog && !rows.has(removed, TOMBSTONE | STRAY))
      keyDoubts.push({ keyId, doubt: "missing", revision });
  }
  const kept = deleted.size > 0 ? order.filter((row) => !deleted.has(rows.keyIdOf(row))) : order;
  return {
    rows,
    foundCount: rows.count,
    order: kept,
    timeline,
    treeHead,
    holes,
    uncovered,
    keyDoubts,
    removedByLostEntries,
    lastOfTree,
    removedUpTo,
    problems,
  };
}

/**
 * Chooses among copies of a row, of which that of the tree is the first. Marks the result if intact copies differ.
 * @param hasLostWrites the copy of the tree was written last, so it is then the one that is most likely torn
 */
function bestCopy(
  rows: Rows,
  copies: readonly number[],
  isLogged: (row: number) => boolean,
  hasLostWrites: boolean,
): number {
  const [first] = copies as [number];
  const isOfTree = !rows.has(first, LOOSE);
  const ofKey = isOfTree ? copies.filter((row) => rows.keyIdOf(row) === rows.keyIdOf(first)) : copies;
  const votes = new Map<number, number>();
  // Nothing but its form speaks for a stray row, so it neither outvotes nor questions the row of a leaf.
  const intact = ofKey.filter((row) => !rows.has(row, UNSURE));
  const plausible = intact.some((row) => !rows.has(row, STRAY))
    ? intact.filter((row) => !rows.has(row, STRAY))
    : intact;
  for (const row of plausible) votes.set(rows.digest(row), (votes.get(rows.digest(row)) ?? 0) + 1);
  const votesOf = (row: number): number => votes.get(rows.digest(row)) ?? 0;
  const byVotes = (hasLostWrites ? plausible.toReversed() : plausible).sort((a, b) => votesOf(b) - votesOf(a));
  const best = ofKey.find(isLogged) ?? byVotes[0] ?? first;
  const differs = (row: number): boolean =>
    rows.digest(row) !== rows.digest(best) && rows.bytes[row] === rows.bytes[best];
  if (copies.some((row) => differs(row) && !rows.has(row, UNSURE | STRAY))) rows.set(best, UNSURE);
  if (isOfTree) rows.set(best, LOOSE, false);
  return best;
}
