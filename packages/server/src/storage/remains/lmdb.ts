/** Reads what is left of an LMDB file. Since format 2, each row has a checksum. */
import fs from "node:fs";
import { SUM_BYTES } from "../backend/sums.ts";
import { BUCKETS } from "../backend/types.ts";
import { PageSet } from "../bolt/pages.ts";
import {
  EMPTY_TREE,
  LmdbFileError,
  type LmdbMeta,
  MAGIC,
  NODE_TREE,
  PAGE_HEADER_BYTES,
  PAGE_LEAF,
  type TreeRecord,
  VERSION,
} from "../lmdb/format.ts";
import { requireKnownFormat } from "../lmdb/format-version.ts";
import { LmdbFile, type Metas, readMetas, TreeCursor } from "../lmdb/walk.ts";
import { readUint64 } from "../pages/page-file.ts";
import { REVISION_BYTES, TOMBSTONE_REVISION_BYTES } from "../schema/revision.ts";
import { readTables } from "./tables.ts";
import {
  type DatabaseRemains,
  type PageFilter,
  type RowSink,
  SEARCHED_TREES_MAX,
  SLICE_PAGES,
  type Tree,
} from "./types.ts";
import { isMalformed } from "../../pb/malformed.ts";

const DEFAULT_PAGE_BYTES = 4096;
/** Number of roots that a search opens; older ones have long lost their pages. */
const OPENED_ROOTS_MAX = 16;

const isDamage = (error: unknown): error is Error => error instanceof LmdbFileError || isMalformed(error);

export class LmdbRemains implements DatabaseRemains {
  readonly path: string;
  readonly pageBytes: number;
  readonly cutBytes: number;
  readonly #hasSums: boolean;
  readonly problems: string[] = [];
  readonly trees: Tree[] = [];
  readonly #fd: number;
  /** All pages of the file, without any table. */
  readonly #whole: LmdbFile;
  readonly #opened: LmdbFile[] = [];

  constructor(path: string) {
    this.path = path;
    this.#fd = fs.openSync(path, "r");
    try {
      let metas: Metas | undefined;
      try {
        metas = readMetas(path, this.#fd);
      } catch (error) {
        if (!isDamage(error)) throw error;
      }
      const valid = (metas?.both ?? []).flatMap((meta) => meta ?? []).sort((a, b) => b.transaction - a.transaction);
      if (valid.length < 2) this.problems.push(metas ? "a meta page is damaged" : "both meta pages are damaged");
      const pageBytes = metas?.pageBytes ?? DEFAULT_PAGE_BYTES;
      const lastPage = Math.floor(fs.fstatSync(this.#fd).size / pageBytes) - 1;
      this.pageBytes = pageBytes;
      this.cutBytes = Math.max(0, (valid[0]?.lastPage ?? 0) - lastPage) * pageBytes;
      const blank = { magic: MAGIC, version: VERSION, address: 0n, mapSize: 0n, free: EMPTY_TREE };
      const meta = { ...blank, names: EMPTY_TREE, lastPage, transaction: Number.MAX_SAFE_INTEGER };
      this.#whole = this.#open(meta, pageBytes);
      for (const [i, each] of valid.entries()) {
        const tree = this.#treeOf({ ...each, lastPage }, i === 0 && valid.length === 2 ? "newest" : "older");
        if (typeof tree !== "string") this.trees.push(tree);
        else if (i === 0) this.problems.push(tree);
      }
      this.#hasSums = this.#opened.every(({ hasSums }) => hasSums);
    } catch (error) {
      fs.closeSync(this.#fd);
      throw error;
    }
  }

  #open(meta: LmdbMeta, pageBytes: number): LmdbFile {
    const file = new LmdbFile(this.path, this.#fd, { pageBytes, both: [meta, undefined], newest: meta });
    this.#opened.push(file);
    return file;
  }

  get sizeBytes(): number {
    return this.#whole.pages.fileBytes;
  }

  get bytesRead(): number {
    return this.#opened.reduce((sum, { pages }) => sum + pages.bytesRead, 0);
  }

  /** Returns the problem if the root is not that of an etcd's database. */
  #treeOf(meta: LmdbMeta, origin: Tree["origin"]) {
    let file: LmdbFile;
    try {
      file = this.#open(meta, this.#whole.pageBytes);
    } catch (error) {
      if (isDamage(error)) return error.message;
      throw error;
    }
    if (!BUCKETS.every((name) => file.tables.has(name))) return `page ${meta.names.root}: it does not list all tables`;
    try {
      requireKnownFormat(this.path, file);
    } catch (error) {
      if (!isDamage(error)) throw error;
    }
    const walk = (name: string, sink: RowSink) => this.#walk(file, file.tables.get(name) as TreeRecord, sink);
    return { origin, ...readTables(BUCKETS, walk), walk: (sink: RowSink) => walk("key", sink) };
  }

  *#walk(file: LmdbFile, tree: TreeRecord, sink: RowSink): Generator<void, PageFilter> {
    const [reached, accepted] = [new PageSet(file.meta.lastPage + 1), new PageSet(file.meta.lastPage + 1)];
    const rows = new TreeCursor(file, tree, 0, "", (number) => {
      if (!reached.add(number)) throw new LmdbFileError(`page ${number}: multiple references`);
    });
    let isDamaged = false;
    const damage = (problem: string): void => {
      isDamaged = true;
      sink.damage(problem);
    };
    for (let count = 1, page = 0; ; count++) {
      if (count % SLICE_PAGES === 0) yield;
      try {
        if (!rows.next()) break;
      } catch (error) {
        if (!isDamage(error)) throw error;
        damage(error.message);
        rows.skipLeaf();
        continue;
      }
      if (rows.page !== page) sink.endLeaf();
      ({ page } = rows);
      if (!emit(rows, file.hasSums, sink)) damage(`page ${rows.longPage ?? page}: the checksum of a row is wrong`);
      if (!isDamaged) accepted.add(page);
    }
    sink.endLeaf();
    if (!isDamaged && rows.entries !== tree.entries)
      damage(`a table has ${rows.entries} rows instead of ${tree.entries}`);
    return { has: (page) => !isDamaged && accepted.has(page) };
  }

  /** Returns the first node of a leaf; undefined for any other page. */
  #firstNode(number: number) {
    const { pages, pageBytes } = this.#whole;
    if (!pages.locate(number * pageBytes, pageBytes)) return undefined;
    const { buffer, at } = pages;
    if (readUint64(buffer, at) !== number || buffer.readUInt16LE(at + 18) !== PAGE_LEAF) return undefined;
    const node = PAGE_HEADER_BYTES + buffer.readUInt16LE(at + PAGE_HEADER_BYTES);
    if (node + 8 > pageBytes) return undefined;
    const [flags, keyBytes] = [buffer.readUInt16LE(at + node + 4), buffer.readUInt16LE(at + node + 6)];
    return { flags, keyBytes, transaction: readUint64(buffer, at + 8) };
  }

  *scan(sink: RowSink, skipped: PageFilter): Generator<void> {
    for (let number = 2; number <= this.#whole.meta.lastPage; number++) {
      if (number % SLICE_PAGES === 0) yield;
      const keyBytes = skipped.has(number) ? 0 : this.#firstNode(number)?.keyBytes;
      if (keyBytes !== REVISION_BYTES && keyBytes !== TOMBSTONE_REVISION_BYTES) continue;
      try {
        const rows = new TreeCursor(this.#whole, { ...EMPTY_TREE, root: number }, 0, "");
        while (rows.next()) if (!emit(rows, this.#hasSums, sink)) sink.endLeaf();
      } catch (error) {
        if (!isDamage(error)) throw error;
      }
      sink.endLeaf();
    }
  }

  searchTrees(indexMax: number, countMax = SEARCHED_TREES_MAX): Tree[] {
    const { meta } = this.#whole;
    const roots: { readonly root: number; readonly transaction: number }[] = [];
    for (let root = 2; root <= meta.lastPage; root++) {
      const node = this.#firstNode(root);
      if (node?.flags === NODE_TREE) roots.push({ root, transaction: node.transaction });
    }
    return roots
      .sort((a, b) => b.transaction - a.transaction)
      .slice(0, OPENED_ROOTS_MAX)
      .map(({ root, transaction }) => this.#treeOf({ ...meta, names: { ...EMPTY_TREE, root }, transaction }, "search"))
      .flatMap((tree) => (typeof tree === "string" || tree.consistentIndex > indexMax ? [] : [tree]))
      .slice(0, countMax);
  }

  read(position: number, length: number): Buffer {
    const { pages } = this.#whole;
    if (!pages.locate(position, length)) throw new LmdbFileError("the file has become shorter");
    return pages.buffer.subarray(pages.at, pages.at + length);
  }

  [Symbol.dispose](): void {
    fs.closeSync(this.#fd);
  }
}

/** Returns false for a row with a wrong checksum. */
function emit(rows: TreeCursor, hasSums: boolean, sink: RowSink): boolean {
  if (hasSums && !rows.hasRightSum()) return false;
  if (hasSums) rows.valueEnd -= SUM_BYTES;
  sink.row(rows, rows.valuePosition, false);
  return true;
}
