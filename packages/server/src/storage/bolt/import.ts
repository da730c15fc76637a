/** Builds an LMDB backend from a bbolt file: for a snapshot from the leader, or a data directory of etcd. */
import fs from "node:fs";
import { assert } from "../../lib/assert.ts";
import { BulkLoad } from "../backend/bulk.ts";
import { BUCKETS } from "../backend/index.ts";
import type { FileSystem } from "../file-system.ts";
import type { RowStore } from "../rows.ts";
import { indexKeyRow, writeIndexMarker } from "../schema/index-rows.ts";
import { nameKey } from "../schema/names.ts";
import { mainOfRevisionKey, REVISION_BYTES } from "../schema/revision.ts";
import { BoltError } from "./format.ts";
import { openBolt } from "./reader.ts";

/** Rows and bytes of one transaction, which blocks other work for about 10 ms. */
const PIECE_ROWS_MAX = 2_000;
const PIECE_BYTES_MAX = 4 * 1024 * 1024;

/** Written bytes that may be unsynced; more would delay the WAL's syncs. */
const UNPUSHED_BYTES_MAX = 8 * 1024 * 1024;

export interface ImportOptions {
  readonly boltPath: string;
  /** Must not exist. The file is built under a temporary name beside it, which is overwritten if present. */
  readonly backendPath: string;
  readonly signal?: AbortSignal | undefined;
  readonly mapSizeBytes?: number | undefined;
  readonly files?: FileSystem | undefined;
}

export interface Imported {
  /** Main revision of the newest row of `key`; 1 if there is none. */
  readonly revision: number;
  /** Number of rows in etcd's buckets. */
  readonly rows: number;
}

/** Throws {@link BoltError} if the file is not a valid bbolt file; `backendPath` does not exist then. */
export async function importBolt(options: ImportOptions): Promise<Imported> {
  const { boltPath, backendPath } = options;
  assert(!fs.existsSync(backendPath), () => `importBolt: ${backendPath} exists`);
  const source = openBolt(boltPath);
  try {
    return await importRows(source, options);
  } finally {
    source.close();
  }
}

async function importRows(source: RowStore, options: ImportOptions): Promise<Imported> {
  const load = new BulkLoad(options.backendPath, options);
  try {
    const imported = await copyBuckets(source, load, options.signal);
    load.write(writeIndexMarker);
    await load.finish();
    return imported;
  } catch (error) {
    await load.abandon();
    throw error;
  }
}

async function copyBuckets(source: RowStore, load: BulkLoad, signal: AbortSignal | undefined): Promise<Imported> {
  let revision = 1;
  let count = 0;
  let unpushedBytes = 0;
  for (const bucket of BUCKETS) {
    const rows = source.cursor(bucket);
    for (let more = true; more; ) {
      signal?.throwIfAborted();
      more = load.write((target) => {
        let bytes = 0;
        for (let n = 0; n < PIECE_ROWS_MAX && bytes < PIECE_BYTES_MAX; n++) {
          if (!rows.next()) return false;
          const { key, value } = rows;
          if (bucket === "key") {
            if (key.length < REVISION_BYTES) throw new BoltError(`bucket "key": a revision of ${key.length} bytes`);
            target.append("key", key, value);
            indexKeyRow(target, key, value);
            revision = mainOfRevisionKey(key);
          } else {
            target.put(bucket, bucket === "authUsers" || bucket === "authRoles" ? nameKey(key) : key, value);
          }
          bytes += key.length + value.length;
          count++;
        }
        unpushedBytes += bytes;
        return true;
      });
      if (unpushedBytes >= UNPUSHED_BYTES_MAX) {
        unpushedBytes = 0;
        await load.push();
      } else await new Promise((resolve) => setImmediate(resolve));
    }
  }
  return { revision, rows: count };
}
