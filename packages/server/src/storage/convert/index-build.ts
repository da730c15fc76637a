/**
 * Builds the index tables of a new LMDB file (`live`, `past`, `leased`) from the rows of `key` with one pass and a
 * sort, whereas the server's own rebuild looks up every key. The result equals that of `indexKeyRow` on all rows in
 * order.
 *
 * Each row becomes a record: the user key plus about twenty bytes. Once sorted by user key, the records of each key are
 * in chronological order. No objects are allocated per row or record.
 */
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { VarintCursor, writeVarint } from "../../pb/varint.ts";
import type { FileSystem } from "../file-system.ts";
import { copyRange, viewOf } from "../pages/page-file.ts";
import type { RowCursor } from "../pages/rows.ts";
import {
  encodePastRow,
  isLongKey,
  LONG_KEY_BYTES_MIN,
  longKeyRow,
  pastKey,
  writeIndexMarker,
  writeLiveRow,
} from "../schema/index-rows.ts";
import { readKeyValue } from "../schema/key-value.ts";
import { REVISION_BYTES, readCounter, TOMBSTONE_REVISION_BYTES } from "../schema/revision.ts";
import { OfflineError } from "./errors.ts";
import { RECORD_HEADER_BYTES, RowSorter } from "./row-sorter.ts";

/*
 * Payload of a record: flags; main and sub as varints; the lease ID (8 bytes), if any; then, except for a tombstone,
 * the row of `live`. The record of a long key has an empty key, so that it sorts first; its payload is the revision key
 * of its row in `key`.
 */
const TOMBSTONE = 1;
const HAS_LEASE = 2;

/** Upper bound for the size of a record. */
export const RECORD_BYTES_MAX = 2048;

/** Fields of one row of `key`; the object is reused for all rows. */
class KeyNumbers {
  keyAt = 0;
  keyEnd = 0;
  main = 0;
  sub = 0;
  createRevision = 0;
  version = 0;
  lease = 0n;
}

/**
 * Reads the numbers of the KeyValue at [at, end) without allocating objects for key and value. Returns false if it is
 * not in the field order that every etcd writes; the caller then uses the slower decoder.
 */
function readNumbersFast(bytes: Buffer, at: number, end: number, into: KeyNumbers): boolean {
  let i = at;
  let tag = 0;
  into.keyAt = into.keyEnd = at;
  into.createRevision = 0;
  into.version = 0;
  into.lease = 0n;
  while (i < end) {
    const next = bytes[i++] as number;
    if (next <= tag) return false;
    tag = next;
    let value = bytes[i++] as number;
    if (value >= 128) {
      value &= 0x7f;
      for (let scale = 128; ; scale *= 128) {
        const byte = bytes[i++] as number;
        value += (byte & 0x7f) * scale;
        if (byte < 128) break;
        if (i >= end || scale > 2 ** 49) return false;
      }
    }
    if (i > end || !(value <= Number.MAX_SAFE_INTEGER)) return false;
    if (tag === 0x0a) {
      into.keyAt = i;
      i += value;
      into.keyEnd = i;
    } else if (tag === 0x2a) i += value;
    else if (tag === 0x10) into.createRevision = value;
    else if (tag === 0x20) into.version = value;
    else if (tag === 0x30) into.lease = BigInt(value);
    else if (tag !== 0x18) return false;
  }
  return i === end;
}

/** Encodes rows as records. */
export class IndexRecords {
  readonly #numbers = new KeyNumbers();

  /**
   * Writes the record for the cursor's current row of `key` to `into` at `at`, where RECORD_BYTES_MAX bytes must be
   * free. Returns the end of the record, or `at` if the row is not indexed.
   */
  write(row: RowCursor, into: Buffer, at: number): number {
    const { keyIn, keyAt, keyEnd, valueIn, valueAt, valueEnd } = row;
    const length = keyEnd - keyAt;
    const isTombstone = length === TOMBSTONE_REVISION_BYTES && keyIn[keyEnd - 1] === 0x74;
    if (length !== REVISION_BYTES && !isTombstone) {
      throw new OfflineError(`bucket "key": invalid revision of ${length} bytes`);
    }
    const numbers = this.#numbers;
    if (!readNumbersFast(valueIn, valueAt, valueEnd, numbers)) {
      const value = row.value;
      const { key, createRevision, version, lease } = readKeyValue(value);
      numbers.keyAt = valueAt + (key.length === 0 ? 0 : key.byteOffset - value.byteOffset);
      numbers.keyEnd = numbers.keyAt + key.length;
      numbers.createRevision = createRevision;
      numbers.version = version;
      numbers.lease = lease;
    }
    const userKeyLength = numbers.keyEnd - numbers.keyAt;
    if (userKeyLength === 0) return at;
    numbers.main = readCounter(keyIn, keyAt);
    numbers.sub = readCounter(keyIn, keyAt + 9);
    const key = at + RECORD_HEADER_BYTES;
    if (userKeyLength >= LONG_KEY_BYTES_MIN && isLongKey(valueIn.subarray(numbers.keyAt, numbers.keyEnd))) {
      into.writeUInt32LE(0, at);
      into.writeUInt32LE(length, at + 4);
      return key + keyIn.copy(into, key, keyAt, keyEnd);
    }
    const payload = key + userKeyLength;
    copyRange(valueIn, numbers.keyAt, numbers.keyEnd, into, key);
    const hasLease = !isTombstone && numbers.lease !== 0n;
    into[payload] = (isTombstone ? TOMBSTONE : 0) | (hasLease ? HAS_LEASE : 0);
    let end = writeVarint(into, payload + 1, numbers.main);
    end = writeVarint(into, end, numbers.sub);
    if (hasLease) end = into.writeBigInt64BE(numbers.lease, end);
    if (!isTombstone) end = writeLiveRow(into, end, numbers);
    const view = viewOf(into);
    view.setUint32(at, payload - key, true);
    view.setUint32(at + 4, end - payload, true);
    return end;
  }
}

/** Sorted records. The fields locate the current one and are valid until the next step. */
export interface IndexRows {
  readonly buffer: Buffer;
  readonly keyAt: number;
  readonly keyEnd: number;
  /** The payload starts at `keyEnd`. */
  readonly payloadEnd: number;
  /** Moves to the next record; returns false if none is loaded. */
  next(): boolean;
  /** Loads more records and moves to the first of them; returns false at the end. */
  more(): Promise<boolean>;
}

/** Destination of the tables: an LmdbWriter, or a comparison with existing tables. Keys ascend. */
export interface IndexTarget {
  table(name: "live" | "past" | "leased"): IndexTable;
  readonly output: { readonly isFull: boolean; drain(): Promise<void> };
}

export interface IndexTable {
  put(key: Uint8Array, value: Uint8Array): void;
  putRange(keyIn: Buffer, keyAt: number, keyEnd: number, valueIn: Buffer, valueAt: number, valueEnd: number): void;
  finish(): void;
}

export class IndexBuilder {
  readonly #encoder = new IndexRecords();
  readonly #keys: RowSorter;
  readonly #leases: RowSorter;

  /** `path` is the prefix for the names of temporary files, used when the records do not fit into memory. */
  constructor(path: string, files: FileSystem) {
    this.#keys = new RowSorter(`${path}.keys`, files);
    this.#leases = new RowSorter(`${path}.leases`, files);
  }

  /** Adds the cursor's current row of `key`. Returns a promise if the caller must wait before adding the next one. */
  add(row: RowCursor): Promise<void> | undefined {
    const { arena, used } = this.#keys;
    const end = this.#encoder.write(row, arena, used);
    if (end > used) this.#keys.commit(end);
    return this.#keys.tryReserve(RECORD_BYTES_MAX) ? undefined : this.#keys.spill();
  }

  /** Writes the three tables from the added rows, or from records that were sorted elsewhere. */
  async write(target: IndexTarget, sorted?: IndexRows): Promise<void> {
    const live = target.table("live");
    const past = target.table("past");
    writeIndexMarker({ put: (_table, key, value) => past.put(key, value) });
    const latest = new LatestRecord();
    const rows = sorted ?? (await this.#keys.sorted());
    while (rows.next() || (await rows.more())) {
      const { buffer, keyAt, keyEnd, payloadEnd } = rows;
      if (keyAt === keyEnd) past.put(longKeyRow(buffer.subarray(keyEnd, payloadEnd)), EMPTY_BYTES);
      else {
        const isSameKey = latest.hasKey(buffer, keyAt, keyEnd);
        if (!isSameKey) this.#writeLive(latest, live);
        // A put is superseded by the next change of the same key.
        const superseded = isSameKey && !latest.isTombstone ? latest.pastKey() : undefined;
        latest.copyFrom(rows, isSameKey);
        if (superseded) past.put(superseded, encodePastRow(latest.main));
        if (latest.isTombstone) past.put(latest.pastKey(), EMPTY_BYTES);
      }
      if (target.output.isFull) await target.output.drain();
      if (!this.#leases.tryReserve(RECORD_BYTES_MAX)) await this.#leases.spill();
    }
    this.#writeLive(latest, live);
    live.finish();
    past.finish();
    const leased = target.table("leased");
    const leases = await this.#leases.sorted();
    while (leases.next()) {
      const { buffer, keyAt, keyEnd } = leases;
      leased.putRange(buffer, keyAt, keyEnd, buffer, keyEnd, keyEnd);
      if (target.output.isFull) await target.output.drain();
    }
    leased.finish();
  }

  /** Writes the newest put of a key to `live`. */
  #writeLive(latest: LatestRecord, live: IndexTable): void {
    const { bytes, keyLength, rowAt, end } = latest;
    if (keyLength === 0 || latest.isTombstone) return;
    live.putRange(bytes, 0, keyLength, bytes, rowAt, end);
    if (!latest.hasLease) return;
    const { arena, used } = this.#leases;
    const key = used + RECORD_HEADER_BYTES;
    arena.writeUInt32LE(8 + keyLength, used);
    arena.writeUInt32LE(0, used + 4);
    bytes.copy(arena, key, latest.leaseAt, latest.leaseAt + 8);
    bytes.copy(arena, key + 8, 0, keyLength);
    this.#leases.commit(key + 8 + keyLength);
  }

  async close(): Promise<void> {
    await this.#keys.close();
    await this.#leases.close();
  }
}

/** Copy of the newest record so far of the current key: user key, then payload. */
class LatestRecord {
  readonly bytes = Buffer.alloc(RECORD_BYTES_MAX);
  readonly #varints = new VarintCursor(this.bytes);
  keyLength = 0;
  #flags = 0;
  main = 0;
  sub = 0;
  /** Position of the lease ID, if any. */
  leaseAt = 0;
  rowAt = 0;
  end = 0;

  get isTombstone(): boolean {
    return (this.#flags & TOMBSTONE) !== 0;
  }

  get hasLease(): boolean {
    return (this.#flags & HAS_LEASE) !== 0;
  }

  hasKey(buffer: Buffer, keyAt: number, keyEnd: number): boolean {
    const { bytes, keyLength } = this;
    if (keyEnd - keyAt !== keyLength) return false;
    // Compare backwards: neighbouring keys mostly differ at their ends.
    for (let i = keyLength - 1; i >= 0; i--) if (bytes[i] !== buffer[keyAt + i]) return false;
    return true;
  }

  copyFrom({ buffer, keyAt, keyEnd, payloadEnd }: IndexRows, isSameKey: boolean): void {
    const { bytes } = this;
    const length = keyEnd - keyAt;
    if (isSameKey) copyRange(buffer, keyEnd, payloadEnd, bytes, length);
    else copyRange(buffer, keyAt, payloadEnd, bytes, 0);
    this.keyLength = length;
    this.#flags = bytes[length] as number;
    const varints = this.#varints;
    varints.at = length + 1;
    this.main = varints.next();
    this.sub = varints.next();
    this.leaseAt = varints.at;
    this.rowAt = this.leaseAt + (this.hasLease ? 8 : 0);
    this.end = payloadEnd - keyAt;
  }

  /** Returns the row key of this record in `past`. */
  pastKey(): Buffer {
    return pastKey(this.bytes.subarray(0, this.keyLength), this.main, this.sub);
  }
}
