/** Writes a snapshot from rows that come from no single database. */
import fs from "node:fs";
import path from "node:path";
import { crc32c } from "../../lib/crc32c.ts";
import { BUCKETS } from "../backend/types.ts";
import { convert } from "../convert/convert.ts";
import { OfflineError } from "../convert/errors.ts";
import type { Job } from "../convert/job.ts";
import type { Store } from "../convert/store.ts";
import { pathWithin } from "../file-system.ts";
import { IteratorCursor } from "../offline/rewrite.ts";
import { appendHash } from "../offline/save.ts";
import { requireSpace } from "../offline/space.ts";
import { type Row, sortedCursor } from "../pages/rows.ts";

export interface SnapshotContent {
  /** All buckets but `key`. */
  readonly tables: ReadonlyMap<string, readonly Row[]>;
  /** In order. Each row must stay valid until the next one is read. */
  readonly keyRows: Iterable<Row>;
  /** Size of the values of `keyRows`. */
  readonly keyBytes: number;
}

/** Throws unless a new file can be written at `file`, outside of the `sources`. */
export function requireSnapshotPath(file: string, sources: readonly string[]): void {
  if (fs.lstatSync(file, { throwIfNoEntry: false })) throw new OfflineError(`${file} exists: choose another name`);
  const source = sources.find((each) => pathWithin(each, file) !== undefined);
  if (source !== undefined) throw new OfflineError(`${file} is inside ${source}: choose another folder`);
  fs.accessSync(path.dirname(path.resolve(file)), fs.constants.W_OK);
}

/**
 * Writes the snapshot with its sha256, and returns its size. The file is durable on success, and absent on failure.
 * @param temporary a path on the same disk
 */
export async function writeSnapshot(
  { tables, keyRows, keyBytes }: SnapshotContent,
  { file, temporary }: { readonly file: string; readonly temporary: string },
  job: Job,
): Promise<number> {
  const folder = path.dirname(path.resolve(file));
  requireSpace(folder, keyBytes, {});
  let bytesRead = 0;
  function* counted(): Generator<Row> {
    for (const row of keyRows) {
      bytesRead += row[1].length;
      yield row;
    }
  }
  const store: Store = {
    path: file,
    sizeBytes: keyBytes,
    buckets: BUCKETS,
    get bytesRead() {
      return bytesRead;
    },
    cursor: (bucket) => (bucket === "key" ? new IteratorCursor(counted()) : sortedCursor(tables.get(bucket) ?? [])),
    get: () => undefined,
    lastKey: () => undefined,
    rowCrc: ({ key, value }, previous) => crc32c(value, crc32c(key, previous)),
    [Symbol.dispose]: () => {},
  };
  const { sizeBytes } = await convert(store, { to: "bbolt", path: temporary, job, what: "writing" });
  await appendHash(temporary, sizeBytes, job);
  job.signal?.throwIfAborted();
  await job.files.rename(temporary, file);
  await job.files.syncDirectory(folder);
  return sizeBytes;
}
