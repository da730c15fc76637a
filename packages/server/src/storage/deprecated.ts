/** Exports that only programs written for earlier releases use. All are deprecated. */
import { createHash } from "node:crypto";
import { utf8Text } from "../lib/bytes.ts";
import { crc32c } from "../lib/crc32c.ts";
import type { HardState } from "../pb/raftpb.ts";
import { varintLength, writeVarint } from "../pb/varint.ts";
import type { BackendReader, BackendTxn } from "./backend/index.ts";
import { KEY_BYTES_MAX } from "./backend/types.ts";
import { type BucketReader, type DatabaseSummary, summarize as summarizeReader } from "./bolt/hash.ts";
import { BoltFile } from "./bolt/reader.ts";
import type { FileSystem } from "./file-system.ts";
import { snapshotStatus } from "./offline/database-file.ts";
import { OfflineError } from "./convert/errors.ts";
import { hashKeyValues as hashStore, type KeyValueHash } from "./offline/hash-kv.ts";
import { type Imported, type ImportPaths, importStore } from "./convert/import.ts";
import type { JobOptions } from "./convert/job.ts";
import type { migrateVersion } from "./offline/version/migrate.ts";
import type { saveSnapshot } from "./offline/save.ts";
import type { verifyDataDir } from "./offline/verify/index.ts";
import { ListCursor, type Row } from "./pages/rows.ts";
import { encodeLiveRow, isLongKey, type LiveRow, pastPrefix, pastPrefixEnd } from "./schema/index-rows.ts";
import type { readKeyValue } from "./schema/key-value.ts";
import { metaKeys } from "./schema/meta.ts";
import { readWal, type WalReadOptions, type WalStart } from "./wal/open.ts";

/** @deprecated */
export { VarintCursor, varintLength, writeVarint } from "../pb/varint.ts";
/** @deprecated */
export type { DatabaseSummary } from "./bolt/hash.ts";
/** @deprecated */
export type { BoltFile } from "./bolt/reader.ts";
/** @deprecated */
export { type BoltSink, type BoltWriterOptions, BucketWriter } from "./bolt/writer.ts";
/** @deprecated */
export { DataDirError, inspectDataDir, systemErrorText, touchDirectory } from "./data-dir/data-dir.ts";
/** @deprecated */
export { type FileSystem, hasCode, type OpenFile } from "./file-system.ts";
/** @deprecated */
export { type DataDirLock, DataDirLockedError, type LockTarget, refuseIfFilesAreLocked } from "./data-dir/lock.ts";
/** @deprecated */
export type { BackupOptions } from "./offline/backup.ts";
/** @deprecated */
export type { DefragOptions, DefragResult } from "./offline/defrag.ts";
/** @deprecated */
export { isSystemError } from "./convert/errors.ts";
/** @deprecated */
export type { KeyValueHash } from "./offline/hash-kv.ts";
/** @deprecated */
export type { Imported } from "./convert/import.ts";
/** @deprecated */
export type { EngineMigration, MigrateEngineOptions } from "./offline/migrate.ts";
export type { MigrateVersionOptions } from "./offline/version/migrate.ts";
/** @deprecated */
export type { Restored } from "./offline/restore.ts";
/** @deprecated */
export type { SaveOptions } from "./offline/save.ts";
/** @deprecated */
export type { Verified } from "./offline/verify/index.ts";
/** @deprecated */
export type { Finding, Verdict } from "./offline/verify/report.ts";
/** @deprecated */
export type { Row } from "./pages/rows.ts";
/** @deprecated */
export { encodeLiveRow, userKeyOfLeasedKey as liveKeyOfLeasedKey } from "./schema/index-rows.ts";
/** @deprecated */
export {
  type ConfChangeContext,
  MemberRecordError,
  raftAttributesFromJson,
  raftAttributesToJson,
} from "./schema/member.ts";
/** @deprecated */
export { isExcludedFromHash as isLeftOutOfHash } from "./schema/meta.ts";
/** @deprecated */
export { nameOfRow } from "./schema/names.ts";
/** @deprecated */
export { TOMBSTONE_REVISION_BYTES } from "./schema/revision.ts";
/** @deprecated */
export { V2StoreError } from "./schema/v2-store.ts";
/** @deprecated */
export { SnapFileError, type SnapStoreOptions } from "./snap/snap-store.ts";
/** @deprecated */
export { repairWal, type WalReadOptions } from "./wal/open.ts";
/** @deprecated */
export { SEGMENT_BYTES, type WalErrorKind, WalWriteError } from "./wal/types.ts";

/** @deprecated */
export type ImportOptions = ImportPaths;
/** @deprecated */
export type KeyValueFields = Readonly<ReturnType<typeof readKeyValue>>;
/** @deprecated */
export type RowPlaces = Pick<BackendTxn, "reserve">;
/** @deprecated */
export type Saved = Awaited<ReturnType<typeof saveSnapshot>>;
/** @deprecated */
export type SnapshotStatus = ReturnType<typeof snapshotStatus>;
/** @deprecated */
export type VerifyOptions = Parameters<typeof verifyDataDir>[0];
/** @deprecated */
export type VersionMigration = Awaited<ReturnType<typeof migrateVersion>>;

/** @deprecated bbolt's limit on the length of a key, and thus of a user's or role's name. */
export const NAME_BYTES_MAX = 32_768;

/** @deprecated Use `nameKey`. */
export const isLongNameKey = (rowKey: Uint8Array): boolean => rowKey.length === KEY_BYTES_MAX;

/** @deprecated Read the row `confState` of `meta`. */
export function readConfStateJson(reader: BackendReader): string | undefined {
  const bytes = reader.peek("meta", metaKeys.confState);
  return bytes && utf8Text(bytes);
}

/** @deprecated Use `snapshotStatus`. */
export const snapshotStatusInThreads = async (file: string, options: JobOptions = {}): Promise<SnapshotStatus> =>
  snapshotStatus(file, options);

/** @deprecated Use `readWal`. */
export const verifyWal = async (dir: string, start: WalStart, options: WalReadOptions = {}): Promise<HardState> =>
  (await readWal(dir, start, options)).hardState;

// ---------------------------------------------------------------------------------------- rows without a cursor

/** @deprecated Use `Store`. */
export interface BucketRows {
  rows(bucket: string): Iterable<Row>;
}

/** @deprecated Use `Store`. */
export interface RowSource {
  readonly buckets: readonly string[];
  scan(bucket: string, start: Uint8Array | undefined, visit: (key: Uint8Array, value: Uint8Array) => unknown): void;
}

/** Copies each bucket into memory when it is first read. */
function readerOf(source: RowSource | BucketRows): BucketReader {
  const copies = new Map<string, Row[]>();
  const rowsOf = (bucket: string): Row[] => {
    let rows = copies.get(bucket);
    if (rows) return rows;
    rows = [];
    copies.set(bucket, rows);
    const copy = (key: Uint8Array, value: Uint8Array) => rows.push([Buffer.from(key), Buffer.from(value)]);
    if ("scan" in source) source.scan(bucket, undefined, copy);
    else for (const [key, value] of source.rows(bucket)) copy(key, value);
    return rows;
  };
  return {
    buckets: "buckets" in source ? source.buckets : [],
    bytesRead: 0,
    cursor: (bucket) => new ListCursor(rowsOf(bucket)),
    lastKey: (bucket) => rowsOf(bucket).at(-1)?.[0] as Buffer | undefined,
    rowCrc: ({ key, value }, previous) => crc32c(value, crc32c(key, previous)),
  };
}

const asReader = (source: BucketReader | RowSource | BucketRows): BucketReader =>
  "cursor" in source ? source : readerOf(source);

/** Computes the data of `snapshot status`. Passing a {@link RowSource} is deprecated. */
export function summarize(
  source: BucketReader | RowSource,
  buckets?: readonly string[],
  onProgress?: (bytesRead: number) => void,
): DatabaseSummary {
  return summarizeReader(asReader(source), buckets, onProgress);
}

/** @deprecated `snapshotHashKv` throws OfflineError. */
export class HashRevisionError extends OfflineError {
  override readonly name = "HashRevisionError";
}

/** @deprecated Use `snapshotHashKv`. */
export function hashKeyValues(source: BucketReader | RowSource, at: number, compactRevision: number): KeyValueHash {
  try {
    return hashStore(asReader(source), at, compactRevision);
  } catch (error) {
    throw error instanceof OfflineError ? new HashRevisionError(error.message) : error;
  }
}

/** @deprecated Use `importBolt`. */
export function importRows(
  source: BucketRows,
  options: Omit<ImportOptions, "boltPath"> & { readonly files?: FileSystem | undefined },
): Promise<Imported> {
  if (source instanceof BoltFile) return importStore(source, options, options.files);
  const store = { ...readerOf(source), path: options.backendPath, sizeBytes: 0, get: () => undefined };
  return importStore({ ...store, [Symbol.dispose]: () => {} }, options, options.files);
}

// ---------------------------------------------------------------------------------------- rows of index format 1

// In format 1, the rows of a long key were stored under its first bytes and its hash. Those of short keys are the same
// in both formats.
const HASH_BYTES = 32;
const FLAG_INLINE = 2;

/** @deprecated Use `isLongKey`. */
export const SHORT_KEY_BYTES_MAX = 1936;
const shortPart = (key: Uint8Array): Uint8Array => key.subarray(0, SHORT_KEY_BYTES_MAX);

/** @deprecated A key of `live` is the user key. */
export const liveKey = (userKey: Uint8Array): Uint8Array =>
  isLongLiveKey(userKey) ? Buffer.concat([shortPart(userKey), createHash("sha256").update(userKey).digest()]) : userKey;

/** @deprecated Use `isLongKey`. */
export const isLongLiveKey = (rowKey: Uint8Array): boolean => rowKey.length > SHORT_KEY_BYTES_MAX;

/** @deprecated Use `isLongKey`. */
export const isLongKeyForPast = (userKey: Uint8Array): boolean => isLongKey(userKey);

/** @deprecated Long keys have no rows in `live`. */
export const liveGroupStart = (longKey: Uint8Array): Uint8Array => Buffer.concat([shortPart(longKey), Buffer.of(0)]);

/** @deprecated Long keys have no rows in `live`. */
export const liveGroupEnd = (longKey: Uint8Array): Uint8Array =>
  Buffer.concat([shortPart(longKey), Buffer.alloc(HASH_BYTES + 1, 0xff)]);

/** @deprecated Long keys have no rows in `live`. */
export const isSameLiveGroup = (a: Uint8Array, b: Uint8Array): boolean =>
  Buffer.compare(shortPart(a), shortPart(b)) === 0;

/** @deprecated Use `pastPrefix`. */
export const pastBound = (userKey: Uint8Array): Uint8Array => pastPrefix(userKey);

/** @deprecated Use `pastPrefixEnd`. */
export const pastGroupEnd = (longKey: Uint8Array): Uint8Array => pastPrefixEnd(pastPrefix(longKey));

/** @deprecated No release stores a KeyValue in `live`. */
export const INLINE_KEY_VALUE_BYTES_MAX = 0;

/** @deprecated Use `putLiveRow`. */
export const liveRowFor = (row: LiveRow, _keyValue: Uint8Array): Buffer => encodeLiveRow(row);

/** @deprecated No release stores a KeyValue in `live`. */
export function encodeInlineLiveRow(sub: number, keyValue: Uint8Array): Buffer {
  const head = Buffer.alloc(1 + varintLength(sub), FLAG_INLINE);
  writeVarint(head, 1, sub);
  return Buffer.concat([head, keyValue]);
}

/** @deprecated No release stores a KeyValue in `live`. */
export function inlineOfLiveRow(row: Uint8Array): Uint8Array | undefined {
  if (row[0] !== FLAG_INLINE) return undefined;
  return row.subarray(row.findIndex((byte, at) => at > 0 && byte < 0x80) + 1);
}
