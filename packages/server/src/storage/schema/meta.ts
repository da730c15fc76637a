/** Typed access to rows of the `meta` and `cluster` tables, in etcd's encodings. */
import { equalBytes, utf8Bytes, utf8Text } from "../../lib/bytes.ts";
import { isJsonObject, parseJson } from "../../lib/json.ts";
import type { BackendReader, BackendTxn } from "../backend/index.ts";
import { revisionKey } from "./revision.ts";

export const metaKeys = {
  consistentIndex: utf8Bytes("consistent_index"),
  term: utf8Bytes("term"),
  confState: utf8Bytes("confState"),
  scheduledCompactRevision: utf8Bytes("scheduledCompactRev"),
  finishedCompactRevision: utf8Bytes("finishedCompactRev"),
  storageVersion: utf8Bytes("storageVersion"),
} as const;

export const clusterKeys = { version: utf8Bytes("clusterVersion"), downgrade: utf8Bytes("downgrade") } as const;

/** Encodes 8 bytes, big endian. */
export function encodeCounter(value: number): Uint8Array {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(value));
  return bytes;
}

function decodeCounter(bytes: Uint8Array | undefined): number {
  if (bytes?.length !== 8) return 0;
  return Number(new DataView(bytes.buffer, bytes.byteOffset, 8).getBigUint64(0));
}

const textOf = (bytes: Uint8Array | undefined): string | undefined => bytes && utf8Text(bytes);

/** Returns index and term of the last entry applied to the backend; zeros for a new backend. */
export function readConsistentIndex(reader: Pick<BackendReader, "peek">): { index: number; term: number } {
  return {
    index: decodeCounter(reader.peek("meta", metaKeys.consistentIndex)),
    term: decodeCounter(reader.peek("meta", metaKeys.term)),
  };
}

/** As in etcd, never writes an index or a term of 0. */
export function writeConsistentIndex(tx: BackendTxn, at: { readonly index: number; readonly term: number }): void {
  if (at.index === 0) return;
  tx.put("meta", metaKeys.consistentIndex, encodeCounter(at.index));
  if (at.term > 0) tx.put("meta", metaKeys.term, encodeCounter(at.term));
}

function readRevision(reader: BackendReader, key: Uint8Array): number | undefined {
  const bytes = reader.peek("meta", key);
  return bytes && bytes.length >= 8 ? decodeCounter(bytes.subarray(0, 8)) : undefined;
}

/** Returns the revisions of the last requested and the last completed compaction; undefined if there was none. */
export function readCompactRevisions(reader: BackendReader) {
  return {
    scheduled: readRevision(reader, metaKeys.scheduledCompactRevision),
    finished: readRevision(reader, metaKeys.finishedCompactRevision),
  };
}

export function writeScheduledCompactRevision(tx: BackendTxn, revision: number): void {
  tx.put("meta", metaKeys.scheduledCompactRevision, revisionKey(revision, 0));
}

export function writeFinishedCompactRevision(tx: BackendTxn, revision: number): void {
  tx.put("meta", metaKeys.finishedCompactRevision, revisionKey(revision, 0));
}

/** Stores the conf state as JSON, with IDs as plain numbers: `{"voters":[7101852577860610209],"auto_leave":false}`. */
export function writeConfStateJson(tx: BackendTxn, json: string): void {
  tx.put("meta", metaKeys.confState, utf8Bytes(json));
}

/** Returns the storage version, e.g. `3.6.0`; only 3.6 and later write it. */
export function readStorageVersion(reader: BackendReader): string | undefined {
  return textOf(reader.peek("meta", metaKeys.storageVersion));
}

/** Sets the storage version, or removes it if `version` is undefined. */
export function writeStorageVersion(tx: BackendTxn, version: string | undefined): void {
  if (version === readStorageVersion(tx)) return;
  if (version === undefined) tx.delete("meta", metaKeys.storageVersion);
  else tx.put("meta", metaKeys.storageVersion, utf8Bytes(version));
}

export function readClusterVersion(reader: BackendReader): string | undefined {
  return textOf(reader.peek("cluster", clusterKeys.version));
}

export function writeClusterVersion(tx: BackendTxn, version: string): void {
  tx.put("cluster", clusterKeys.version, utf8Bytes(version));
}

/** Returns etcd's downgrade record as JSON: `{"target-version":"3.4.0","enabled":true}`. */
export function readDowngradeJson(reader: BackendReader): string | undefined {
  return textOf(reader.peek("cluster", clusterKeys.downgrade));
}

export function downgradeFromJson(text: string | undefined): { enabled: boolean; targetVersion: string } | undefined {
  if (text === undefined) return undefined;
  const value = parseJson(text);
  if (!isJsonObject(value)) return undefined;
  const target = value["target-version"];
  return { enabled: value["enabled"] === true, targetVersion: typeof target === "string" ? target : "" };
}

/** What coreos/go-semver parses. */
export const SEMANTIC_VERSION = /^\d+\.\d+\.\d+(?:-[\dA-Za-z.-]*)?(?:\+[\dA-Za-z.-]*)?$/;

/** Returns whether Go's encoding/json reads the text as etcd's DowngradeInfo, and etcd accepts its version. */
export function isDowngradeRecord(text: string): boolean {
  let record: unknown;
  try {
    record = JSON.parse(text);
  } catch {
    return false;
  }
  if (typeof record !== "object" || Array.isArray(record)) return false;

  const fields = new Map(Object.entries(record ?? {}).map(([name, value]) => [name.toLowerCase(), value]));
  const isEnabled: unknown = fields.get("enabled") ?? false;
  const target: unknown = fields.get("target-version") ?? "";
  return typeof isEnabled === "boolean" && typeof target === "string" && (!isEnabled || SEMANTIC_VERSION.test(target));
}

export function writeDowngradeJson(tx: BackendTxn, json: string): void {
  tx.put("cluster", clusterKeys.downgrade, utf8Bytes(json));
}

/** Returns whether Maintenance.Hash skips this row of `meta`. */
export function isExcludedFromHash(metaKey: Uint8Array): boolean {
  return [metaKeys.consistentIndex, metaKeys.term, metaKeys.storageVersion].some((key) => equalBytes(metaKey, key));
}
