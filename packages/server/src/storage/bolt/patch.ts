/**
 * Makes small changes to the `meta` bucket of a stopped etcd's file. Like a bbolt commit, it appends the changed page,
 * syncs it, then points a meta page at it. A crash leaves either the old state or the new one.
 */
import { compareBytes } from "../../lib/bytes.ts";
import { type FileSystem, writeFully } from "../file-system.ts";
import { writeAndSync } from "../pages/page-output.ts";
import { BUCKET_HEADER_BYTES, encodeLeaf, encodeMetaPage, FLAG_LEAF, writePageNumber } from "./format.ts";
import { BoltPages, bucketRoot, leafElement, type Page } from "./pages.ts";
import { pagesOf } from "./leaves.ts";
import { inlineBytesMax } from "./writer.ts";

const elementsOf = (page: Page) => Array.from({ length: page.count }, (_, i) => leafElement(page, i));

/**
 * Sets rows of `meta`; a null value removes the row. Returns false without any change if the file does not have the
 * structure that etcd leaves (a single root page with an inline `meta`); it must be rewritten then.
 */
export async function patchMeta(
  path: string,
  set: readonly (readonly [key: Uint8Array, value: Uint8Array | null])[],
  files: FileSystem,
): Promise<boolean> {
  using pages = new BoltPages(path);
  const { meta } = pages;
  const { pageSizeBytes, highWater } = meta;
  const oldRoot = pages.read(meta.root);
  if (oldRoot.flags !== FLAG_LEAF) return false;
  const buckets = elementsOf(oldRoot);
  const at = buckets.findIndex(({ key }) => key.equals(Buffer.from("meta")));
  const bucket = buckets[at];
  if (!bucket) return false;
  const inline = bucketRoot(bucket.value, "meta");
  if (typeof inline === "number") return false;
  let rows = elementsOf(inline);
  for (const [key, value] of set) {
    rows = rows.filter((row) => !row.key.equals(key));
    if (value) rows.push({ key: Buffer.from(key), value: Buffer.from(value), isBucket: false });
  }
  rows.sort((a, b) => compareBytes(a.key, b.key));
  const content = encodeLeaf(rows);
  if (content.length > inlineBytesMax(pageSizeBytes)) return false;
  buckets[at] = {
    ...bucket,
    value: Buffer.concat([bucket.value.subarray(0, BUCKET_HEADER_BYTES), content]),
    isBucket: true,
  };
  const leaf = encodeLeaf(buckets);
  const rootPages = pagesOf(leaf.length, pageSizeBytes);
  const root = Buffer.concat([leaf], rootPages * pageSizeBytes);
  writePageNumber(root, 0, highWater, rootPages - 1);
  const transactionId = meta.transactionId + 1n;
  const metaPage = Number(transactionId % 2n);
  const head = encodeMetaPage(metaPage, {
    pageSizeBytes,
    root: highWater,
    // Drop the stored freelist: it lacks the old root page, which is now free.
    freelist: undefined,
    highWater: highWater + rootPages,
    transactionId,
  });
  await writeAndSync(await files.open(path, "write"), async (file) => {
    await writeFully(file, root, root.length, highWater * pageSizeBytes);
    await file.sync();
    await writeFully(file, head, head.length, metaPage * pageSizeBytes);
  });
  return true;
}
