/** Writes bbolt files with any rows, for tests. */
import { BoltWriter } from "../bolt/writer.ts";
import type { Row } from "../pages/rows.ts";
import { BUCKETS } from "../backend/types.ts";
import { type OpenFile, writeFully } from "../file-system.ts";

/** Writes etcd's buckets of `source` to the empty `file`. Returns its size. */
export async function writeBolt(source: { rows(bucket: string): Iterable<Row> }, file: OpenFile): Promise<number> {
  const pages: { readonly bytes: Uint8Array; readonly position: number }[] = [];
  const writer = new BoltWriter({ write: (bytes, position) => pages.push({ bytes, position }) });
  for (const name of BUCKETS) {
    const bucket = writer.bucket(name);
    for (const [key, value] of source.rows(name)) bucket.put(key, value);
    bucket.finish();
  }
  const sizeBytes = writer.finish();
  for (const { bytes, position } of pages) await writeFully(file, bytes, bytes.length, position);
  return sizeBytes;
}
