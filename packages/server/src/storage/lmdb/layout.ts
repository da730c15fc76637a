/** What reading ahead needs to know about the pages of LMDB. */
import { type PageFile, readUint64 } from "../pages/page-file.ts";
import { ReadAhead } from "../pages/read-ahead.ts";
import type { PageLayout } from "../pages/sweep.ts";
import {
  LONG_VALUE_BYTES,
  NODE_HEADER_BYTES,
  NODE_LONG,
  PAGE_BRANCH,
  PAGE_HEADER_BYTES,
  PAGE_LEAF,
  pagesOfValue,
  type TreeRecord,
} from "./format.ts";

/** Visits the offset of each node whose header is in the page, if the page is of this kind. */
function eachNode(page: Buffer, kind: number, visit: (node: number) => void): void {
  if (page.readUInt16LE(18) !== kind) return;
  const end = Math.min(page.length, PAGE_HEADER_BYTES + page.readUInt16LE(20));
  for (let at = PAGE_HEADER_BYTES; at + 2 <= end; at += 2) {
    const node = PAGE_HEADER_BYTES + page.readUInt16LE(at);
    if (node + NODE_HEADER_BYTES <= page.length) visit(node);
  }
}

const eachChild: PageLayout["eachChild"] = (page, visit) =>
  eachNode(page, PAGE_BRANCH, (node) => visit(page.readUIntLE(node, 6)));

const eachOverflow: PageLayout["eachOverflow"] = (page, _number, visit) =>
  eachNode(page, PAGE_LEAF, (node) => {
    if (page.readUInt16LE(node + 4) !== NODE_LONG) return;
    const at = node + NODE_HEADER_BYTES + page.readUInt16LE(node + 6);
    if (at + LONG_VALUE_BYTES > page.length) return;
    visit(readUint64(page, at), pagesOfValue(page.readUInt32LE(node), page.length));
  });

export function readAheadOf(
  { pages, pageBytes }: { readonly pages: PageFile; readonly pageBytes: number },
  tree: TreeRecord,
  { readsOverflow }: { readonly readsOverflow: boolean },
): ReadAhead {
  const apartBytes = (tree.overflowPages / Math.max(tree.leafPages, 1)) * pageBytes;
  const layout = { file: pages, pageBytes, eachChild, eachOverflow };
  return new ReadAhead(layout, { root: tree.root ?? 0, readsOverflow, apartBytes });
}
