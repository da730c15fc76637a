/**
 * Changes small buckets of a stopped etcd's file. Like a bbolt commit, it appends the changed pages, syncs them, then
 * points a meta page at them. A crash leaves either the old state or the new one.
 */
import { compareBytes } from "../../lib/bytes.ts";
import { type FileSystem, writeFully } from "../file-system.ts";
import { writeAndSync } from "../pages/page-output.ts";
import {
  BUCKET_HEADER_BYTES,
  encodeLeaf,
  encodeMetaPage,
  FLAG_LEAF,
  type LeafElement,
  writePageNumber,
} from "./format.ts";
import { BoltPages, branchElement, bucketRoot, leafElement, type Page } from "./pages.ts";
import { pagesOf } from "./leaves.ts";
import { inlineBytesMax } from "./writer.ts";

/** A null value removes the row. */
export type RowChange<Bucket = string> = readonly [bucket: Bucket, key: Uint8Array, value: Uint8Array | null];

function elementsOf(pages: BoltPages, root: Page | number): LeafElement[] {
  // Counting refuses a damaged tree, which might have no end.
  if (typeof root === "number") pages.countPages(root);
  const page = typeof root === "number" ? pages.read(root) : root;
  return Array.from({ length: page.count }, (_, i) =>
    page.flags === FLAG_LEAF ? leafElement(page, i) : elementsOf(pages, branchElement(page, i).child),
  ).flat();
}

function withElement(
  elements: LeafElement[],
  key: Uint8Array,
  value: Uint8Array | null,
  isBucket: boolean,
): LeafElement[] {
  const others = elements.filter((element) => !element.key.equals(key));
  if (value) others.push({ key: Buffer.from(key), value: Buffer.from(value), isBucket });
  return others.sort((a, b) => compareBytes(a.key, b.key));
}

/** Makes all changes in one commit. Each changed bucket becomes one leaf, which bbolt splits at its next write. */
export async function patchBuckets(path: string, changes: readonly RowChange[], files: FileSystem): Promise<void> {
  using pages = new BoltPages(path);
  const { meta } = pages;
  const { pageSizeBytes } = meta;
  const appended: Buffer[] = [];
  let { highWater } = meta;
  const append = (leaf: Buffer): number => {
    const count = pagesOf(leaf.length, pageSizeBytes);
    const page = Buffer.concat([leaf], count * pageSizeBytes);
    writePageNumber(page, 0, highWater, count - 1);
    appended.push(page);
    highWater += count;
    return highWater - count;
  };
  let buckets = elementsOf(pages, meta.root);
  for (const name of new Set(changes.map(([bucket]) => bucket))) {
    const old = buckets.find(({ key }) => key.equals(Buffer.from(name)))?.value;
    let rows = old ? elementsOf(pages, bucketRoot(old, name)) : [];
    for (const [bucket, key, value] of changes) if (bucket === name) rows = withElement(rows, key, value, false);
    const leaf = encodeLeaf(rows);
    const isInline = leaf.length <= inlineBytesMax(pageSizeBytes);
    const header = Buffer.alloc(BUCKET_HEADER_BYTES);
    old?.copy(header);
    header.writeBigUInt64LE(BigInt(isInline ? 0 : append(leaf)));
    buckets = withElement(buckets, Buffer.from(name), isInline ? Buffer.concat([header, leaf]) : header, true);
  }
  const root = append(encodeLeaf(buckets));
  const transactionId = meta.transactionId + 1n;
  const metaPage = Number(transactionId % 2n);
  // Drop the stored freelist: it lacks the replaced pages, which are now free.
  const head = encodeMetaPage(metaPage, { pageSizeBytes, root, freelist: undefined, highWater, transactionId });
  const tail = Buffer.concat(appended);
  await writeAndSync(await files.open(path, "write"), async (file) => {
    await writeFully(file, tail, tail.length, meta.highWater * pageSizeBytes);
    await file.sync();
    await writeFully(file, head, head.length, metaPage * pageSizeBytes);
  });
}
