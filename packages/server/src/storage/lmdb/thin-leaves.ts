/** Finds the leaves of a table that a batch of deletions will leave mostly empty, by reading the pages that it touches. */
import fs from "node:fs";
import { compareRanges } from "../pages/page-file.ts";
import {
  decodeTree,
  EMPTY_TREE,
  type TreeRecord,
  LmdbFileError,
  LONG_VALUE_BYTES,
  NODE_HEADER_BYTES,
  NODE_LONG,
  PAGE_BRANCH,
  PAGE_HEADER_BYTES,
  PAGE_LEAF,
} from "./format.ts";
import { readMetas } from "./walk.ts";
import { isMalformed } from "../../pb/malformed.ts";

/** Leaves filled to less than this share are thin. Inserting their rows again would not improve fuller ones. */
const FILL_MIN = 0.6;
/** A stretch of leaves ends where the deletions skip more leaves than this. */
const SKIPPED_LEAVES_MAX = 4;
/** Shorter stretches have no page to give back. */
const STRETCH_LEAVES_MIN = 3;
const NODE_OFFSET_BYTES = 2;

/** Keys in ascending order: row `r` has `keyBytes[r]` bytes at `keyAt[r]`. */
export interface DeletedKeys {
  readonly rows: Int32Array;
  readonly bytes: Buffer;
  readonly keyAt: Int32Array;
  readonly keyBytes: Int32Array;
}

interface OpenFile {
  readonly path: string;
  readonly descriptor: number;
  readonly pageBytes: number;
}

/** A page, with the positions in `rows` of the deleted keys below it. */
interface Subtree {
  readonly page: number;
  readonly from: number;
  readonly to: number;
}

const countOf = (page: Buffer): number => page.readUInt16LE(20) / NODE_OFFSET_BYTES;
const nodeOf = (page: Buffer, i: number): number =>
  PAGE_HEADER_BYTES + page.readUInt16LE(PAGE_HEADER_BYTES + NODE_OFFSET_BYTES * i);
const keyEndOf = (page: Buffer, node: number): number => node + NODE_HEADER_BYTES + page.readUInt16LE(node + 6);

/** Splits neighbouring leaves into stretches that begin and end with a deletion. */
function* stretchesOf(leaves: readonly Subtree[]): Generator<readonly Subtree[]> {
  const touched = leaves.flatMap(({ from, to }, i) => (from < to ? [i] : []));
  let first: number | undefined;
  for (const [i, last] of touched.entries()) {
    first ??= last;
    if ((touched[i + 1] ?? Number.POSITIVE_INFINITY) - last - 1 <= SKIPPED_LEAVES_MAX) continue;
    if (last + 1 - first >= STRETCH_LEAVES_MIN) yield leaves.slice(first, last + 1);
    first = undefined;
  }
}

export class ThinLeaves {
  readonly #file: OpenFile;
  readonly #deleted: DeletedKeys;
  readonly #buffers: Buffer[] = [];

  constructor(file: OpenFile, deleted: DeletedKeys) {
    this.#file = file;
    this.#deleted = deleted;
  }

  /**
   * Yields, for each thin stretch, the keys of the remaining rows whose values lie in the leaves. The keys are valid
   * until the next stretch. Ends at a damaged page, which is for the readers of its rows to report.
   */
  *survivors(table: string): Generator<readonly Buffer[]> {
    try {
      const { root, depth } = this.#treeOf(table);
      if (root === undefined || depth < 2) return;
      yield* this.#below({ page: root, from: 0, to: this.#deleted.rows.length }, depth);
    } catch (error) {
      if (!(error instanceof LmdbFileError || isMalformed(error))) throw error;
    }
  }

  /** The names of all tables fit into one leaf. */
  #treeOf(table: string): TreeRecord {
    const page = this.#read(readMetas(this.#file.path, this.#file.descriptor).newest.names.root ?? 0, PAGE_LEAF, 0);
    for (let i = 0; i < countOf(page); i++) {
      const node = nodeOf(page, i);
      const name = page.toString("latin1", node + NODE_HEADER_BYTES, keyEndOf(page, node));
      if (name === `${table}\0`) return decodeTree(page, keyEndOf(page, node));
    }
    return EMPTY_TREE;
  }

  *#below(branch: Subtree, depth: number): Generator<readonly Buffer[]> {
    const children = this.#childrenOf(branch);
    if (depth > 2) {
      for (const child of children) if (child.from < child.to) yield* this.#below(child, depth - 1);
      return;
    }
    for (const stretch of stretchesOf(children)) {
      const leaves = stretch.map((leaf, i) => this.#remainsOf(leaf, this.#read(leaf.page, PAGE_LEAF, i)));
      const bytes = leaves.reduce((sum, leaf) => sum + leaf.bytes, 0);
      // LMDB frees an empty leaf by itself.
      if (bytes >= FILL_MIN * this.#file.pageBytes * leaves.filter((leaf) => leaf.bytes > 0).length) continue;
      yield leaves.flatMap(({ page, nodes }) =>
        nodes.map((node) => page.subarray(node + NODE_HEADER_BYTES, keyEndOf(page, node))),
      );
    }
  }

  #childrenOf(branch: Subtree): Subtree[] {
    const page = this.#read(branch.page, PAGE_BRANCH, 0);
    const count = countOf(page);
    let to = branch.from;
    return Array.from({ length: count }, (_, i) => {
      const from = to;
      while (to < branch.to && (i + 1 === count || this.#compare(to, page, nodeOf(page, i + 1)) < 0)) to++;
      return { page: page.readUIntLE(nodeOf(page, i), 6), from, to };
    });
  }

  /** Returns the bytes that stay in a leaf, and the nodes of its remaining short rows. */
  #remainsOf({ from, to }: Subtree, page: Buffer): { page: Buffer; bytes: number; nodes: number[] } {
    const nodes: number[] = [];
    let bytes = 0;
    for (let i = 0, next = from, count = countOf(page); i < count; i++) {
      const node = nodeOf(page, i);
      let order = -1;
      while (next < to && order < 0) {
        order = this.#compare(next, page, node);
        if (order <= 0) next++;
      }
      if (order === 0) continue;
      const isLong = (page.readUInt16LE(node + 4) & NODE_LONG) !== 0;
      bytes += NODE_OFFSET_BYTES + keyEndOf(page, node) - node + (isLong ? LONG_VALUE_BYTES : page.readUInt32LE(node));
      if (!isLong) nodes.push(node);
    }
    return { page, bytes, nodes };
  }

  /** Compares the deleted key at `position` with the key of a node. */
  #compare(position: number, page: Buffer, node: number): number {
    const { rows, bytes, keyAt, keyBytes } = this.#deleted;
    const row = rows[position] as number;
    const at = keyAt[row] as number;
    return compareRanges(
      bytes,
      at,
      at + (keyBytes[row] as number),
      page,
      node + NODE_HEADER_BYTES,
      keyEndOf(page, node),
    );
  }

  /** Reads one page, without the memory and the read-ahead of an `LmdbFile`, which are too costly for each commit. */
  #read(number: number, kind: number, slot: number): Buffer {
    const { pageBytes } = this.#file;
    this.#buffers[slot] ??= Buffer.alloc(pageBytes);
    const page = this.#buffers[slot];
    const isWhole = fs.readSync(this.#file.descriptor, page, 0, pageBytes, number * pageBytes) === pageBytes;
    if (!isWhole || page.readUInt16LE(18) !== kind) throw new LmdbFileError(`page ${number}: not the expected kind`);
    return page;
  }
}
