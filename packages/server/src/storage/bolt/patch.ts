/**
 * Small changes to the `meta` bucket of a stopped etcd's file, made as bbolt commits: the changed page is appended, and
 * once it is durable, a meta page refers to it. A crash leaves either the old state or the new one.
 */
import { compareBytes } from "../../lib/bytes.ts";
import { type FileSystem, writeFully } from "../file-system.ts";
import {
  BUCKET_HEADER_BYTES,
  ELEMENT_BYTES,
  ELEMENT_IS_BUCKET,
  encodeMetaPage,
  FLAG_LEAF,
  PAGE_HEADER_BYTES,
} from "./format.ts";
import { BoltPages, bucketRoot, type LeafElement, leafElement, type Page } from "./pages.ts";

const elementsOf = (page: Page) => Array.from({ length: page.count }, (_, i) => leafElement(page, i));

function leafPage(elements: readonly LeafElement[], number: number, unit: number): Buffer {
  let size = PAGE_HEADER_BYTES;
  for (const { key, value } of elements) size += ELEMENT_BYTES + key.length + value.length;
  const page = Buffer.alloc(Math.ceil(size / unit) * unit);
  page.writeBigUInt64LE(BigInt(number), 0);
  page.writeUInt16LE(FLAG_LEAF, 8);
  page.writeUInt16LE(elements.length, 10);
  page.writeUInt32LE(unit === 1 ? 0 : page.length / unit - 1, 12);
  let data = PAGE_HEADER_BYTES + elements.length * ELEMENT_BYTES;
  for (const [i, { key, value, isBucket }] of elements.entries()) {
    const at = PAGE_HEADER_BYTES + i * ELEMENT_BYTES;
    page.writeUInt32LE(isBucket ? ELEMENT_IS_BUCKET : 0, at);
    page.writeUInt32LE(data - at, at + 4);
    page.writeUInt32LE(key.length, at + 8);
    page.writeUInt32LE(value.length, at + 12);
    page.set(key, data);
    page.set(value, data + key.length);
    data += key.length + value.length;
  }
  return page;
}

/**
 * Sets rows of `meta`; a null value removes the row. Returns false without any change if the file does not have the
 * structure that etcd leaves (a single root page with an inline `meta`); it must be rewritten then.
 */
export async function patchMeta(
  path: string,
  set: readonly (readonly [key: Uint8Array, value: Uint8Array | null])[],
  files: FileSystem,
): Promise<boolean> {
  const pages = new BoltPages(path);
  const { meta } = pages;
  let buckets: LeafElement[];
  try {
    const page = pages.read(meta.root);
    if (page.flags !== FLAG_LEAF) return false;
    buckets = elementsOf(page);
  } finally {
    pages.close();
  }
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
  const content = leafPage(rows, 0, 1);
  if (content.length > meta.pageSizeBytes / 4) return false;
  buckets[at] = {
    ...bucket,
    value: Buffer.concat([bucket.value.subarray(0, BUCKET_HEADER_BYTES), content]),
    isBucket: true,
  };
  const root = leafPage(buckets, meta.highWater, meta.pageSizeBytes);
  const transactionId = meta.transactionId + 1n;
  const head = encodeMetaPage(Number(transactionId % 2n), {
    pageSizeBytes: meta.pageSizeBytes,
    root: meta.highWater,
    // No longer stored, because the old root is free now.
    freelist: undefined,
    highWater: meta.highWater + root.length / meta.pageSizeBytes,
    transactionId,
  });
  const file = await files.open(path, "write");
  try {
    await writeFully(file, root, root.length, meta.highWater * meta.pageSizeBytes);
    await file.sync();
    await writeFully(file, head, head.length, Number(transactionId % 2n) * meta.pageSizeBytes);
    await file.sync();
  } finally {
    await file.close();
  }
  return true;
}
