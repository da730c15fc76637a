/**
 * Finds out whether a bbolt file was copied while etcd was writing to it. Such a copy has an early meta page, and pages
 * that later commits have reused. Pages have neither a checksum nor a date, so the tree may look valid and yet be only a
 * small part of the real one. An LMDB page names its transaction, so every reader of that format notices by itself.
 *
 * Pages that are newer than the tree prove nothing alone. A kill leaves those of one unfinished commit, and etcd's own
 * restore keeps the free pages of its snapshot, to which the member went on writing while it sent them.
 */
import { isMalformed } from "../../pb/malformed.ts";
import { offlineErrorText } from "../convert/errors.ts";
import type { JobOptions } from "../convert/job.ts";
import { isAboutDamage, openStore } from "../convert/store.ts";
import type { RowCursor } from "../pages/rows.ts";
import { openBoltRemains } from "../remains/bolt.ts";
import { appliedOf, compactRevisionOf, finishedCompactionOf } from "../remains/tree-facts.ts";
import type { DatabaseRemains, RowSink, Tree } from "../remains/types.ts";
import { readKeyValue } from "../schema/key-value.ts";
import { isTombstoneRow, mainOfRow, REVISION_BYTES, type Revision, SEPARATOR, subOfRow } from "../schema/revision.ts";
import { BloomFilter } from "./bloom-filter.ts";
import { FILE_BYTES_PER_FILTER_BYTE, UserKey } from "./current-rows.ts";

export interface Tear {
  /**
   * - `incomplete`: rows are certainly missing.
   * - `mixed`: the file has pages of different times, which no stop or kill leaves. Rows may be missing.
   * - `unknown`: a kill can leave such a file too, and only the WAL can tell.
   */
  readonly kind: "incomplete" | "mixed" | "unknown";
  readonly problem: string;
}

/** The buckets beside `key` that a restore keeps, and that outgrow the root page. */
const LARGE_TABLES = ["lease", "authUsers", "authRoles"];
/** A restore by etcd's own tool leaves a few roots of the old cluster, whose indexes are higher. */
const LATER_ROOTS_MAX = 16;

const isRevisionRow = (row: RowCursor): boolean =>
  (row.keyEnd - row.keyAt === REVISION_BYTES || isTombstoneRow(row)) && row.keyIn[row.keyAt + 8] === SEPARATOR;

/** Returns undefined if the row has no valid revision. */
function revisionOf(row: RowCursor): Revision | undefined {
  try {
    return isRevisionRow(row) ? { main: mainOfRow(row), sub: subOfRow(row) } : undefined;
  } catch (error) {
    if (isMalformed(error)) return undefined;
    throw error;
  }
}

const compare = (a: Revision, b: Revision): number => a.main - b.main || a.sub - b.sub;

/** Checks that the rows of a tree are a whole history since its compaction. */
class TreeRows implements RowSink {
  /** The first sign that rows are missing. */
  problem: string | undefined;
  /** The first change of a key that was never created. A salvage with a loss leaves such rows too. */
  uncreatedKey: string | undefined;
  first: Revision | undefined;
  last: Revision = { main: 1, sub: 0 };
  hasSuspectValue = false;
  readonly compactRevision: number;
  readonly #keys: BloomFilter;
  readonly #key = new UserKey();

  constructor(tree: Tree, fileBytes: number) {
    this.compactRevision = compactRevisionOf(tree.tables);
    this.#keys = new BloomFilter(fileBytes / FILE_BYTES_PER_FILTER_BYTE);
  }

  get revision(): number {
    return Math.max(this.last.main, this.compactRevision);
  }

  row(row: RowCursor, _position: number | undefined, isSuspect: boolean): void {
    const at = revisionOf(row);
    if (!at || !this.#key.read(row)) {
      this.damage("a row of the keys is invalid");
      return;
    }
    const isFirstOfKey = this.#keys.add(this.#key.hash);
    const isBump = row.valueAt === row.valueEnd;
    if (at.main > this.compactRevision && !isBump) {
      this.problem ??= this.#gapBefore(at);
      // A compaction keeps the last row of each key that exists.
      if (isFirstOfKey && !createsKey(row))
        this.uncreatedKey ??= `revision ${at.main} changes a key whose earlier rows are missing`;
    }
    this.hasSuspectValue ||= isSuspect;
    this.first ??= at;
    this.last = at;
  }

  #gapBefore({ main, sub }: Revision): string | undefined {
    const next = this.revision + 1;
    if (main === next + 1) return `revision ${next} is missing`;
    if (main > next) return `the revisions ${next} to ${main - 1} are missing`;
    const expectedSub = main === next ? 0 : this.last.sub + 1;
    return sub === expectedSub ? undefined : `a part of revision ${main} is missing`;
  }

  lacksKeyOf(row: RowCursor): boolean {
    return this.#key.read(row) && !this.#keys.mayHave(this.#key.hash);
  }

  endLeaf(): void {}

  damage(problem: string): void {
    this.problem ??= problem;
  }
}

function createsKey(row: RowCursor): boolean {
  try {
    return !isTombstoneRow(row) && readKeyValue(row.value).version === 1;
  } catch (error) {
    if (isMalformed(error)) return false;
    throw error;
  }
}

/** Compares the leaves that a tree does not reach with that tree. */
class LooseRows implements RowSink {
  /** Whether there are unknown keys beyond the ends of the tree. They were deleted, or the tree is only a branch. */
  hasKeysOutside = false;
  /** For each leaf with rows that are newer than the tree, the first and the last of those. */
  readonly newer: { readonly first: Revision; last: Revision }[] = [];
  readonly #tree: TreeRows;
  #ofLeaf: LooseRows["newer"][number] | undefined;

  constructor(tree: TreeRows) {
    this.#tree = tree;
  }

  row(row: RowCursor): void {
    const tree = this.#tree;
    const at = revisionOf(row);
    if (!at) return;
    const isAfter = compare(at, tree.last) > 0;
    if (isAfter && at.main > tree.compactRevision) this.#addNewer(at);
    else if (isAfter || compare(at, tree.first ?? at) < 0) this.hasKeysOutside ||= tree.lacksKeyOf(row);
  }

  #addNewer(at: Revision): void {
    if (!this.#ofLeaf) {
      this.#ofLeaf = { first: at, last: at };
      this.newer.push(this.#ofLeaf);
    }
    this.#ofLeaf.last = at;
  }

  /** One commit writes each row once. */
  get areOfSeveralCommits(): boolean {
    const leaves = this.newer.toSorted((a, b) => compare(a.first, b.first));
    return leaves.some(({ last }, i) => {
      const next = leaves[i + 1];
      return next !== undefined && compare(next.first, last) <= 0;
    });
  }

  endLeaf(): void {
    this.#ofLeaf = undefined;
  }

  damage(): void {}
}

/** Returns whether one tree can be the predecessor of another. It reads only the first leaves of each. */
function leadsTo({ earlier, later }: Readonly<Record<"earlier" | "later", Tree>>): boolean {
  const startOf = (tree: Tree): TreeRows => {
    const rows = new TreeRows(tree, 0);
    tree.walk(rows).next();
    return rows;
  };
  const before = startOf(earlier);
  const after = startOf(later);
  if ([before, after].some(({ problem, uncreatedKey }) => problem ?? uncreatedKey)) return false;
  // Only a compaction removes the first row.
  if (!before.first || finishedCompactionOf(earlier.tables) < after.compactRevision) return true;
  return after.first !== undefined && compare(before.first, after.first) === 0;
}

/** Judges a tree without a flaw of its own by the other pages of its file. */
function judge(database: DatabaseRemains, tree: Tree, rows: TreeRows, loose: LooseRows): Tear | undefined {
  const [, older] = database.trees;
  const hasPredecessor = older !== undefined && leadsTo({ earlier: older, later: tree });
  if (hasPredecessor && loose.newer.length === 0) return undefined;

  if (!hasPredecessor && loose.areOfSeveralCommits) {
    const newest = loose.newer.reduce((highest, { last }) => Math.max(highest, last.main), 0);
    return {
      kind: "mixed",
      problem: `its root leads to revision ${rows.revision}, but other pages go on to revision ${newest}`,
    };
  }

  // An unfinished commit overwrites the predecessor, but leaves a root of its own.
  const isSuccessor = (later: Tree): boolean =>
    appliedOf(later).index > appliedOf(tree).index && leadsTo({ earlier: tree, later });
  const isConfirmed =
    hasPredecessor || database.searchTrees(Number.POSITIVE_INFINITY, LATER_ROOTS_MAX).some(isSuccessor);
  const written = "it was written to after its last commit";
  if (loose.hasKeysOutside)
    return {
      kind: isConfirmed ? "unknown" : "mixed",
      problem: `${written}, and has keys that its root does not reach`,
    };
  if (rows.hasSuspectValue && !hasPredecessor)
    return { kind: "unknown", problem: `${written}, and a value looks overwritten` };
  return isConfirmed || loose.newer.length === 0 ? undefined : { kind: "unknown", problem: written };
}

function rootProblemOf(file: string): string | undefined {
  try {
    openStore(file, "bbolt")[Symbol.dispose]();
    return undefined;
  } catch (error) {
    if (isAboutDamage(error)) return offlineErrorText(error);
    throw error;
  }
}

/** Reads only the first leaves. The commits that tear a copy soon reuse the pages of its older tree. */
export function hasTwoCommits(file: string): boolean {
  if (rootProblemOf(file) !== undefined) return false;
  using database = openBoltRemains(file);
  const [later, earlier] = database?.trees ?? [];
  return later !== undefined && earlier !== undefined && leadsTo({ earlier, later });
}

/** Returns undefined if nothing speaks against a bbolt file. Reads each page once, and keeps a few bits for each key. */
export function findTear(file: string, onProgress?: JobOptions["onProgress"]): Tear | undefined {
  const rootProblem = rootProblemOf(file);
  if (rootProblem !== undefined) return { kind: "incomplete", problem: rootProblem };
  using database = openBoltRemains(file);
  const tree = database?.trees[0];
  // etcd's legacy `backup` writes a database without the bucket of the keys.
  if (!database || !tree) return undefined;

  const totalBytes = database.sizeBytes;
  const finish = <T>(steps: Generator<void, T>): T => {
    for (let step = steps.next(); ; step = steps.next()) {
      if (step.done) return step.value;
      onProgress?.({ what: "checking the pages", doneBytes: Math.min(database.bytesRead, totalBytes), totalBytes });
    }
  };
  const rows = new TreeRows(tree, totalBytes);
  const reached = finish(tree.walk(rows));
  if (rows.problem !== undefined) return { kind: "incomplete", problem: rows.problem };
  const table = LARGE_TABLES.find((name) => tree.damagedTables.has(name));
  if (table !== undefined) return { kind: "incomplete", problem: `bucket ${table}: ${tree.damagedTables.get(table)}` };

  const loose = new LooseRows(rows);
  finish(database.scan(loose, reached));
  const hasUnreachedRows = loose.hasKeysOutside || loose.newer.length > 0;
  if (rows.uncreatedKey !== undefined && hasUnreachedRows) return { kind: "incomplete", problem: rows.uncreatedKey };
  return judge(database, tree, rows, loose);
}
