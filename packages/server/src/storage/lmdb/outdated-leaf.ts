/**
 * Tells the two causes of a page that is both in a table and in the list of free pages. Either the list is wrong, or a
 * damaged pointer leads to an earlier copy of a page, whose rows all have right checksums. In the second case, nothing
 * refers to the current copy any more.
 */
import { keyString } from "../../lib/bytes.ts";
import { EMPTY_TREE, LmdbFileError, PAGE_LEAF } from "./format.ts";
import { type LmdbFile, TreeCursor } from "./walk.ts";

interface Leaf {
  readonly page: number;
  readonly transaction: bigint;
}

/** Yields the keys of those pages that are leaves, as far as they can be read. */
function* keysOf(file: LmdbFile, pages: Iterable<number>): Generator<readonly [string, Leaf]> {
  for (const page of pages) {
    try {
      file.locate(page, 0);
      const { buffer, at } = file.pages;
      if (buffer.readUInt16LE(at + 18) !== PAGE_LEAF) continue;
      const leaf: Leaf = { page, transaction: buffer.readBigUInt64LE(at + 8) };
      const rows = new TreeCursor(file, { ...EMPTY_TREE, root: page }, 0, "");
      while (rows.next()) yield [keyString(rows.key), leaf];
    } catch (error) {
      if (!(error instanceof LmdbFileError || error instanceof RangeError)) throw error;
    }
  }
}

/** Returns a leaf among `suspects` with a key that a later transaction has written to one of the `lost` pages. */
export function findOutdatedLeaf(
  file: LmdbFile,
  { suspects, lost }: { readonly suspects: Iterable<number>; readonly lost: Iterable<number> },
): { readonly page: number; readonly newerPage: number } | undefined {
  const leaves = new Map(keysOf(file, suspects));
  for (const [key, other] of keysOf(file, lost)) {
    const leaf = leaves.get(key);
    if (leaf && other.transaction > leaf.transaction) return { page: leaf.page, newerPage: other.page };
  }
  return undefined;
}
