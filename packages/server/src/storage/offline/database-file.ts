/** `.db` files as input of the tools: a bbolt image, followed by its sha256 if `snapshot save` wrote it. */
import fs from "node:fs";
import { utf8Bytes } from "../../lib/bytes.ts";
import { crc32c } from "../../lib/crc32c.ts";
import { humanBytes } from "../../lib/go-format.ts";
import { type BoltFile, type DatabaseSummary, openBolt, summarize } from "../bolt/index.ts";
import { inspectFile } from "../bolt/check.ts";
import { mainOfRevisionKey } from "../schema/revision.ts";
import { OfflineError, offlineErrorText } from "./errors.ts";
import type { Job, JobOptions } from "./job.ts";
import { isDamage, kindOfFile, openStore } from "./store.ts";
import { sha256OfFile, TaskThread } from "./tasks.ts";

const HASH_BYTES = 32;

export interface SnapshotStatus {
  readonly hash: number;
  readonly revision: number;
  readonly totalKey: number;
  readonly totalSize: number;
  /** Formatted size, e.g. `20 kB`. */
  readonly totalSizeText: string;
}

export interface StatusOptions {
  readonly onProgress?: JobOptions["onProgress"];
}

/** Returns the data of `snapshot status`, after bbolt's integrity check. Also accepts an LMDB file. */
export function snapshotStatus(file: string, { onProgress }: StatusOptions = {}): SnapshotStatus {
  statFile(file);
  const { size } = fs.statSync(file);
  if (fs.statSync(file).isDirectory()) throw new OfflineError(`open ${file}: is a directory`);
  const tell = (doneBytes: number) =>
    onProgress?.({ what: "reading", doneBytes: Math.min(doneBytes, size), totalBytes: size });
  // bbolt tries to initialize an empty file, which fails because it is open for reading only.
  if (size === 0) throw new OfflineError(`write ${file}: bad file descriptor`);
  if (kindOfFile(file) === "lmdb") return lmdbStatus(file, tell);
  const bolt = openDatabase(file);
  try {
    const { sizeBytes } = bolt;
    const { hash, revision, totalKeys } = inspectFile(file, tell) ?? inspectSlowly(bolt);
    return { hash, revision, totalKey: totalKeys, totalSize: sizeBytes, totalSizeText: humanBytes(sizeBytes) };
  } finally {
    bolt.close();
  }
}

/** Throws if bbolt's full check finds problems; otherwise (e.g. with a stored freelist) returns the summary. */
function inspectSlowly(bolt: BoltFile): DatabaseSummary {
  const problems = bolt.check();
  if (problems.length > 0) {
    throw new OfflineError(
      `snapshot file integrity check failed. ${problems.length} errors found.\n${problems.join("\n")}`,
    );
  }
  return summarize(bolt);
}

function lmdbStatus(file: string, tell: (doneBytes: number) => void): SnapshotStatus {
  const store = openStore(file, "lmdb");
  try {
    let hash = 0;
    let totalKey = 0;
    for (const bucket of store.buckets) {
      hash = crc32c(utf8Bytes(bucket), hash);
      for (const rows = store.cursor(bucket); rows.next(); totalKey++) hash = store.rowCrc(rows, hash);
      tell(store.bytesRead);
    }
    const last = store.lastKey("key");
    return {
      hash,
      revision: last ? mainOfRevisionKey(last) : 0,
      totalKey,
      totalSize: store.sizeBytes,
      totalSizeText: humanBytes(store.sizeBytes),
    };
  } catch (error) {
    if (!isDamage(error)) throw error;
    throw new OfflineError(`${file} is damaged: ${error.message}`, { cause: error });
  } finally {
    store.close();
  }
}

/** Throws if the file does not exist, with the text of a failed stat. */
export function statFile(file: string): void {
  try {
    fs.statSync(file);
  } catch (error) {
    throw new OfflineError(offlineErrorText(error, { call: "stat", path: file }), { cause: error });
  }
}

function openDatabase(file: string): BoltFile {
  try {
    return openBolt(file);
  } catch (error) {
    throw new OfflineError(offlineErrorText(error, { path: file }), { cause: error });
  }
}

/** Formats bytes as Go prints a byte slice. */
const decimalBytes = (bytes: Uint8Array): string => `[${[...bytes].join(" ")}]`;

export interface SnapshotFile {
  readonly bytes: number;
  /** Rejects if the hash is required and wrong. */
  verified(): Promise<void>;
  stop(): Promise<void>;
}

/**
 * Starts comparing the database with the sha256 that `snapshot save` appended, in another thread if possible. Throws
 * immediately if the file does not exist, or has no hash although one is required.
 */
export function startHashCheck(
  file: string,
  options: { readonly isRequired: boolean; readonly job: Job },
): SnapshotFile {
  let size: number;
  const stored = Buffer.alloc(HASH_BYTES);
  let descriptor: number;
  try {
    descriptor = fs.openSync(file, "r");
  } catch (error) {
    throw new OfflineError(offlineErrorText(error, { path: file }), { cause: error });
  }
  try {
    const stat = fs.fstatSync(descriptor);
    if (stat.isDirectory()) throw new OfflineError(`read ${file}: is a directory`);
    ({ size } = stat);
    if (size < HASH_BYTES) throw new OfflineError(`seek ${file}: invalid argument`);
    fs.readSync(descriptor, stored, 0, HASH_BYTES, size - HASH_BYTES);
  } finally {
    fs.closeSync(descriptor);
  }
  const stop = async (): Promise<void> => {};
  if (!options.isRequired) return { bytes: size, verified: async () => {}, stop };
  if (size % 512 !== HASH_BYTES) throw new OfflineError("snapshot missing hash but --skip-hash-check=false");
  const bytes = size - HASH_BYTES;
  const compare = (computed: Uint8Array): void => {
    if (stored.equals(computed)) return;
    throw new OfflineError(`expected sha256 ${decimalBytes(stored)}, got ${decimalBytes(computed)}`);
  };
  if (!options.job.hasThreads) {
    return { bytes, verified: async () => compare(sha256OfFile(file, bytes)), stop };
  }
  const thread = new TaskThread<Uint8Array>({ kind: "sha256", path: file, bytes });
  return { bytes, verified: async () => compare(await thread.result), stop: () => thread.stop() };
}

/** Encodes 8 bytes, big endian. */
export function counterBytes(value: number): Uint8Array {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(value));
  return bytes;
}

export const metaKeys = {
  consistentIndex: utf8Bytes("consistent_index"),
  term: utf8Bytes("term"),
  scheduledCompactRevision: utf8Bytes("scheduledCompactRev"),
  finishedCompactRevision: utf8Bytes("finishedCompactRev"),
} as const;
