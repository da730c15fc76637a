/** Access to etcd's buckets in either database format, reading the file by page. */
import fs from "node:fs";
import { compareBytes, keyString, utf8Bytes } from "../../lib/bytes.ts";
import { BUCKETS } from "../backend/types.ts";
import { openBolt } from "../bolt/reader.ts";
import { BoltError } from "../bolt/format.ts";
import { type BucketReader, latestRevision } from "../bolt/hash.ts";
import { LmdbFileError, MAGIC } from "../lmdb/format.ts";
import { LmdbBuckets } from "../lmdb/buckets.ts";
import type { PageFile } from "../pages/page-file.ts";
import { ChainCursor, copyRows, ListCursor, type Row, type RowCursor, sortedCursor } from "../pages/rows.ts";
import { metaKeys } from "../schema/meta.ts";
import { nameKey } from "../schema/names.ts";
import { mainOfRevisionKey } from "../schema/revision.ts";
import { OfflineError, offlineErrorText, UnknownFormatError } from "./errors.ts";
import type { BackendKind } from "./member-dir.ts";
import { isMalformed } from "../../pb/malformed.ts";

export interface Store extends BucketReader, Disposable {
  readonly path: string;
  /** Size of the database, without a trailing hash. */
  readonly sizeBytes: number;
  get(bucket: string, key: Uint8Array): Buffer | undefined;
  /** Reader of the underlying file, if any. */
  readonly pageFile?: PageFile;
}

/** Detects the format of a database by its first bytes. */
export function kindOfFile(path: string): BackendKind {
  const fd = fs.openSync(path, "r");
  try {
    const head = Buffer.alloc(32);
    fs.readSync(fd, head, 0, head.length, 0);
    return head.readUInt32LE(24) === MAGIC ? "lmdb" : "bbolt";
  } finally {
    fs.closeSync(fd);
  }
}

/** Returns the revision of the last compaction that was requested; -1 if there was none. */
export function compactRevisionOf(store: Store): number {
  const revisions = [metaKeys.finishedCompactRevision, metaKeys.scheduledCompactRevision].map((key) => {
    const stored = store.get("meta", key);
    return stored ? mainOfRevisionKey(stored) : -1;
  });
  return Math.max(...revisions);
}

/** Returns the revision that a server reports for the database. A compaction may have removed its last rows. */
export const currentRevision = (store: Store): number => Math.max(latestRevision(store) ?? 0, compactRevisionOf(store));

/** Throws {@link OfflineError}. Damage found while reading rows raises BoltError or LmdbFileError. */
export function openStore(path: string, kind: BackendKind): Store {
  try {
    return kind === "bbolt" ? openBoltStore(path) : new LmdbBuckets(path);
  } catch (error) {
    // Errors of bbolt files keep bbolt's texts; those of LMDB files get the path.
    if (error instanceof LmdbFileError && !error.message.includes(path)) throw damageAsError(path, error);
    throw new OfflineError(offlineErrorText(error, { path }), { cause: error });
  }
}

export function isDamage(error: unknown): error is Error {
  return error instanceof BoltError || error instanceof LmdbFileError || isMalformed(error);
}

/** Returns whether a command has failed because a database has damaged pages. */
export const isAboutDamage = (error: unknown): boolean =>
  error instanceof UnknownFormatError || isDamage(error) || (error instanceof OfflineError && isDamage(error.cause));

/** Converts an error about damage to one that ends the command; returns other errors unchanged. */
export function damageAsError(path: string, error: unknown): unknown {
  if (!isDamage(error)) return error;
  const advice = 'run "etcdutl verify" to see what is lost, and "etcdutl salvage" to save the rest';
  return new OfflineError(`${path} is damaged: ${error.message}; ${advice}`, { cause: error });
}

/** Refuses a damaged list of buckets at once, before the command changes anything. */
function openBoltStore(path: string): Store {
  const bolt = openBolt(path);
  try {
    bolt.readRoots();
    return bolt;
  } catch (error) {
    bolt.close();
    throw error;
  }
}

/** Returns the rows of `authUsers` or `authRoles` as stored in LMDB: with shortened keys, and sorted by those keys. */
export function withBoundedNames(cursor: RowCursor): RowCursor {
  return sortedCursor(copyRows(cursor).map(([name, value]) => [nameKey(name), value]));
}

/** Returns a view of `base` whose cursors come from `cursor`. It is valid while `base` is open. */
export const withCursors = (base: Store, cursor: (bucket: string) => RowCursor): Store => ({
  path: base.path,
  sizeBytes: base.sizeBytes,
  buckets: base.buckets,
  get bytesRead() {
    return base.bytesRead;
  },
  cursor,
  get: (bucket, key) => base.get(bucket, key),
  lastKey: (bucket) => base.lastKey(bucket),
  rowCrc: (row, previous) => base.rowCrc(row, previous),
  [Symbol.dispose]: () => {},
});

/** Changes applied to a database while it is copied. */
export interface Changes {
  /** Buckets whose rows are replaced, in key order. */
  readonly replaced?: ReadonlyMap<string, readonly Row[]>;
  /** Rows to set in small buckets; a null value removes the row. */
  readonly set?: ReadonlyMap<string, readonly (readonly [Uint8Array, Uint8Array | null])[]>;
  /** Rows to append after all others. */
  readonly appended?: ReadonlyMap<string, readonly Row[]>;
  /** Gets the rows of each bucket after the other changes, and returns those to write. */
  readonly filter?: (bucket: string, rows: RowCursor) => RowCursor;
}

/** Returns the rows of a bucket with the changes applied. */
export function changedCursor(store: Pick<Store, "cursor">, bucket: string, changes: Changes): RowCursor {
  const rows = unfilteredCursor(store, bucket, changes);
  return changes.filter?.(bucket, rows) ?? rows;
}

function unfilteredCursor(store: Pick<Store, "cursor">, bucket: string, changes: Changes): RowCursor {
  const replaced = changes.replaced?.get(bucket);
  if (replaced) return sortedCursor(replaced);
  const set = changes.set?.get(bucket);
  const appended = changes.appended?.get(bucket);
  const rows = store.cursor(bucket);
  if (appended) return new ChainCursor(rows, new ListCursor(appended));
  if (!set) return rows;
  const all = new Map(copyRows(rows).map((row) => [keyString(row[0]), row]));
  for (const [key, value] of set) {
    if (value === null) all.delete(keyString(key));
    else all.set(keyString(key), [key, value]);
  }
  return sortedCursor([...all.values()]);
}

/** Returns the buckets that etcd does not use and an LMDB backend cannot store. Only bbolt files can contain any. */
export function unknownBuckets(store: Store): string[] {
  return store.buckets.filter((name) => !(BUCKETS as readonly string[]).includes(name));
}

/** Returns the names of etcd's buckets, whether present or not, and of all others present, in byte order. */
export function allBuckets(store: Store): string[] {
  return [...BUCKETS, ...unknownBuckets(store)].sort((a, b) => compareBytes(utf8Bytes(a), utf8Bytes(b)));
}
