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
import { appliedOf, compactRevisionOf } from "../remains/tree-facts.ts";
import type { RowSink, Tree } from "../remains/types.ts";
import { canFollowEachOther, flawOf, isOutside, type TreeCase } from "../remains/whole-tree.ts";
import { readKeyValue } from "../schema/key-value.ts";
import { compareRevisions, isTombstoneRow, type Revision, revisionOfRow } from "../schema/revision.ts";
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
  /** Of `mixed`: the tree lacks no key that an older page has, so the later commits may have left its pages alone. */
  readonly looksWhole?: true;
}

/** The buckets beside `key` that a restore keeps, and that outgrow the root page. */
const LARGE_TABLES = ["lease", "authUsers", "authRoles"];
/** A few orphans are enough to judge a tree. Beyond this number, only the first row of each leaf is considered. */
const ORPHANS_ENOUGH = 1000;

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
  /** Those of the tree. {@link LooseRows} adds the deleted ones. */
  readonly knownKeys: BloomFilter;
  readonly #key = new UserKey();

  constructor(tree: Tree, fileBytes: number) {
    this.compactRevision = compactRevisionOf(tree.tables);
    this.knownKeys = new BloomFilter(fileBytes / FILE_BYTES_PER_FILTER_BYTE);
  }

  get revision(): number {
    return Math.max(this.last.main, this.compactRevision);
  }

  get ends(): TreeCase["ends"] {
    return this.first && [this.first, this.last];
  }

  row(row: RowCursor, _position: number | undefined, isSuspect: boolean): void {
    const at = revisionOfRow(row);
    if (!at || !this.#key.read(row)) {
      this.damage("a row of the keys is invalid");
      return;
    }
    const isFirstOfKey = this.knownKeys.add(this.#key.hash);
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
  /** The highest revision after that of the tree; 0 if there is none. */
  newest = 0;
  /** Whether those rows are of several commits. One commit writes each row once. */
  isOfSeveralCommits = false;
  readonly #firstNewerRows = new Set<string>();
  #isLeafNewer = false;
  #isFirstOfLeaf = true;
  /** A row beyond the ends of the tree for each key that the tree lacks, and that no page deletes. */
  readonly orphans = new Map<number, Revision>();
  readonly #tree: TreeRows;
  readonly #ends: TreeCase["ends"];
  readonly #key = new UserKey();

  constructor(tree: TreeRows) {
    this.#tree = tree;
    this.#ends = tree.ends;
  }

  row(row: RowCursor): void {
    const tree = this.#tree;
    const at = revisionOfRow(row);
    if (at && at.main > tree.revision) this.#addNewer(at);
    if (!at || at.main > tree.compactRevision || row.valueAt === row.valueEnd) return;

    const isDeletion = isTombstoneRow(row);
    const isWanted = this.orphans.size < ORPHANS_ENOUGH || this.#isFirstOfLeaf;
    this.#isFirstOfLeaf = false;
    if (!(isDeletion || (isWanted && isOutside(at, this.#ends))) || !this.#key.read(row)) return;
    const { hash } = this.#key;
    if (isDeletion) {
      tree.knownKeys.add(hash);
      this.orphans.delete(hash);
    } else if (!tree.knownKeys.mayHave(hash) && at.main > (this.orphans.get(hash)?.main ?? 0)) {
      this.orphans.set(hash, at);
    }
  }

  #addNewer({ main, sub }: Revision): void {
    this.newest = Math.max(this.newest, main);
    if (this.#isLeafNewer) return;
    this.#isLeafNewer = true;
    this.isOfSeveralCommits ||= this.#firstNewerRows.has(`${main}.${sub}`);
    this.#firstNewerRows.add(`${main}.${sub}`);
  }

  endLeaf(): void {
    this.#isLeafNewer = false;
    this.#isFirstOfLeaf = true;
  }

  damage(): void {}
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

/** Reads only the ends of the trees. The commits that tear a copy soon reuse the pages of its older tree. */
export function hasTwoCommits(file: string): boolean {
  if (rootProblemOf(file) !== undefined) return false;
  using database = openBoltRemains(file);
  const [later, earlier] = database?.trees ?? [];
  return later !== undefined && earlier !== undefined && canFollowEachOther(earlier, later);
}

export interface TearOptions extends Pick<JobOptions, "onProgress"> {
  /** Set if the database has its WAL. That is taken to end with the database, unless its last index is given. */
  readonly log?: { readonly lastIndex?: number } | undefined;
}

/** Returns undefined if nothing speaks against a bbolt file. Reads each page once, and keeps a few bits for each key. */
export function findTear(file: string, { log, onProgress }: TearOptions = {}): Tear | undefined {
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
  const { newest } = loose;
  const orphans = [...loose.orphans.values()].sort(compareRevisions);
  const hasUnreachedRows = orphans.length > 0 || newest > 0;
  if (rows.uncreatedKey !== undefined && hasUnreachedRows) return { kind: "incomplete", problem: rows.uncreatedKey };

  const [, older] = database.trees;
  const hasPrevious = older !== undefined && canFollowEachOther(older, tree);
  if (!hasPrevious && loose.isOfSeveralCommits)
    return {
      kind: "mixed",
      problem: `its root leads to revision ${rows.revision}, but other pages go on to revision ${newest}`,
      ...(orphans.length === 0 && rows.last.main > rows.compactRevision && { looksWhole: true }),
    };

  // The WAL is not replayed here, so it is no witness for a file that was written to after its last commit.
  const lastIndex = log && newest === 0 ? (log.lastIndex ?? appliedOf(tree).index) : undefined;
  const flaw = flawOf({ database, tree, ends: rows.ends, orphans, hasLaterRows: newest > 0, lastIndex });
  if (flaw) return { kind: flaw.isShown ? "mixed" : "unknown", problem: flaw.problem };
  if (hasPrevious || (newest === 0 && !rows.hasSuspectValue)) return undefined;
  return { kind: "unknown", problem: "it was written to after its last commit" };
}
