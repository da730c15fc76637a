/** Writes a snapshot from rows that come from no single database. */
import fs from "node:fs";
import path from "node:path";
import { pipeline } from "node:stream/promises";
import { spareBytesReader } from "@etcd-ts/formats/disk-space";
import { publish } from "@etcd-ts/formats/publish";
import { crc32c } from "../../../lib/crc32c.ts";
import { BUCKETS } from "../../backend/types.ts";
import { convert } from "../../convert/convert.ts";
import { OfflineError } from "../../convert/errors.ts";
import type { Job } from "../../convert/job.ts";
import type { Store } from "../../convert/store.ts";
import { hasCode, pathWithin } from "../../file-system.ts";
import { IteratorCursor } from "../rewrite.ts";
import { appendHash } from "../save.ts";
import { requireSpace } from "../space.ts";
import { type Row, sortedCursor } from "../../pages/rows.ts";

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
 * It is built in the folder `scratch`. From another disk, it is copied through the folder `staging` on that of `file`.
 */
export async function writeSnapshot(
  { tables, keyRows, keyBytes }: SnapshotContent,
  { file, scratch, staging }: Readonly<Record<"file" | "scratch" | "staging", string>>,
  job: Job,
): Promise<number> {
  const folder = path.dirname(path.resolve(file));
  for (const each of [folder, scratch]) requireSpace(each, keyBytes, { freeBytes: spareBytesReader() });
  const temporary = path.join(scratch, "snapshot");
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
  await publish(temporary, file, { files: job.files }).catch(async (error: unknown) => {
    if (!hasCode(error, "EXDEV")) throw error;
    const copy = path.join(staging, "snapshot");
    const target = fs.createWriteStream(copy, { mode: 0o600, flush: true });
    await pipeline(fs.createReadStream(temporary), target, { signal: job.signal });
    await publish(copy, file, { files: job.files });
  });
  return sizeBytes;
}
