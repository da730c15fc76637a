/**
 * Write transaction: all changes under one main revision, each with the next sub revision. Writes history (`key`),
 * index (`live`, `past`) and lease rows (`leased`) to the given backend transaction, and records the changes for
 * watchers. Its reads see its own writes.
 */
import type {
  DeleteRangeRequest,
  DeleteRangeResponse,
  KeyValue,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
} from "@etcd-ts/client/wire";
import { EtcdError, ResponseHeader } from "@etcd-ts/client/wire";
import { EMPTY_BYTES } from "../lib/bytes.ts";
import type { Slices } from "../lib/scheduling/slices.ts";
import {
  type BackendTxn,
  decodeLiveRow,
  encodeTombstone,
  indexChange,
  isLongKey,
  keyValueLength,
  type LiveRow,
  leasedKey,
  longKeyRow,
  pastKey,
  putLiveRow,
  putPastRow,
  REVISION_BYTES,
  readKeyValue,
  revisionKey,
  tombstoneKey,
  writeKeyValue,
  writeRevisionKey,
} from "../storage/index.ts";
import type { IndexReader } from "./index-reader.ts";
import { type LiveVisitor, readLive, walkLive } from "./key-index.ts";
import { type KeyRange, keyRange } from "./key-range.ts";
import { readLeaseKeys } from "./lease-keys.ts";
import { TXN_AT_ONCE_BYTES, WRITE_BYTES_PER_KEY, weightOfRow } from "./limits.ts";
import { ReadView } from "./range/read-view.ts";
import { isFiltered, loadKeyValue } from "./range/pairs.ts";
import { TxnRanges } from "./range/txn-ranges.ts";
import type { StoreState } from "./state.ts";
import type { LeaseAttacher } from "./types.ts";
import { EventLog } from "./watch/event.ts";

/** Compares keys in a loop, because they are short and a function call would take longer. */
function isSameKey(a: Uint8Array, b: Uint8Array): boolean {
  const { length } = a;
  if (length !== b.length) return false;
  for (let i = 0; i < length; i++) if (a[i] !== b[i]) return false;
  return true;
}

/** Returns whether a request asks for the current, complete pair of a single key. */
function isSinglePairRequest(request: RangeRequest): boolean {
  return (
    request.rangeEnd.length === 0 &&
    request.revision === 0 &&
    !request.countOnly &&
    !request.keysOnly &&
    !isFiltered(request)
  );
}

export class WriteTxn {
  readonly reader: IndexReader;
  /** Main revision of everything written in this transaction. */
  readonly revision: number;
  /** Events for watchers; undefined without watchers or before the first change. */
  log: EventLog | undefined;
  /** Number of operations that follow in the same transaction, if known. */
  operationsLeft = 0;
  /** Number of changes so far, which is the sub revision of the next one. */
  changes = 0;
  /** Work in this slice, in keys. */
  #spent = 0;
  /** Bytes of keys and values put, for the metric. */
  putBytes = 0;
  /**
   * Cache for the last key read or written: its row in `live`, and its pair if it was written here. Transactions often
   * compare, put and read the same key.
   */
  #lastKey: Uint8Array | undefined;
  #lastRow: LiveRow | undefined;
  #lastPair: KeyValue | undefined;
  #cachedBytesLeft = TXN_AT_ONCE_BYTES;
  /** Shared response for all puts that do not ask for the previous pair. */
  #plainPut: PutResponse | undefined;
  #ranges: TxnRanges | undefined;
  readonly #leases: LeaseAttacher;
  /** Whether there are synced watchers; otherwise changes are not recorded. */
  readonly #isWatched: boolean;
  readonly #state: StoreState;
  readonly #tx: BackendTxn;

  constructor(tx: BackendTxn, state: StoreState, leases: LeaseAttacher, isWatched: boolean) {
    this.#tx = tx;
    this.#leases = leases;
    this.#isWatched = isWatched;
    this.#state = state;
    this.reader = state.reader;
    this.revision = state.currentRevision + 1;
  }

  #ensureLog(): EventLog {
    this.log ??= new EventLog(this.revision);
    return this.log;
  }

  /** Accounts for work on some keys. Returns true if the caller must end the slice. */
  spend(keys: number): boolean {
    this.#spent += keys;
    if (this.#spent < this.#state.limits.writeSliceKeys) return false;
    this.#spent = 0;
    // Defer later ranges until after the write, because they might have to skip all the deleted rows.
    this.#ranges = new TxnRanges(0);
    return true;
  }

  get hasChanges(): boolean {
    return this.changes > 0;
  }

  /** Returns the newest revision that a range in this transaction may request: `revision` only after a change. */
  get currentRevision(): number {
    return this.hasChanges ? this.revision : this.revision - 1;
  }

  /** Returns the row of a key in the table `live`. */
  live(key: Uint8Array): LiveRow | undefined {
    if (this.#lastKey && isSameKey(this.#lastKey, key)) return this.#lastRow;
    const row = readLive(this.reader, key);
    this.#cacheLastKey(key, row);
    return row;
  }

  #cacheLastKey(key: Uint8Array | undefined, row: LiveRow | undefined): void {
    this.#lastKey = key;
    this.#lastRow = row;
    this.#lastPair = undefined;
  }

  range(request: RangeRequest): RangeResponse {
    const header = ResponseHeader.create({ revision: this.currentRevision });
    const pair = this.#lastPair;
    if (pair && this.#lastKey && isSameKey(this.#lastKey, request.key) && isSinglePairRequest(request)) {
      // Limit cache hits: a transaction can read a large pair thousands of times, and its response is encoded at once.
      this.#cachedBytesLeft -= pair.key.length + pair.value.length;
      if (this.#cachedBytesLeft >= 0) return { header, kvs: [pair], more: false, count: 1 };
    }
    this.#ranges ??= new TxnRanges(this.#state.limits.txnRangeKeys);
    return this.#ranges.read(this.#viewOf(request), request, header);
  }

  /** Returns the state that a range sees: everything written before it, unless it asks for an older revision. */
  #viewOf({ revision }: RangeRequest): ReadView {
    const state = this.#state;
    if (revision > 0)
      return new ReadView(state, revision, { isNewest: !this.hasChanges && revision === state.currentRevision });
    return new ReadView(state, this.currentRevision, this.hasChanges ? { subEnd: this.changes } : {});
  }

  /**
   * Throws KeyNotFound for `ignoreValue` or `ignoreLease` on a missing key, and LeaseNotFound for an unknown lease.
   * Nothing has been written in these cases.
   */
  put(request: PutRequest): PutResponse {
    const { key } = request;
    if (request.lease !== 0n && !this.#leases.has(request.lease)) throw new EtcdError("LeaseNotFound");
    const before = this.live(key);
    if (!before && (request.ignoreValue || request.ignoreLease)) throw new EtcdError("KeyNotFound");
    return this.putUnchecked(request, before);
  }

  /** Puts without checks, for operations of a transaction, which are checked together beforehand. */
  putUnchecked(request: PutRequest, before = this.live(request.key)): PutResponse {
    const needsStored = request.prevKv || request.ignoreValue;
    const previous = before && needsStored ? this.#pairOf(before) : undefined;
    // If this transaction has deleted the key before, there is no value or lease to keep.
    const value = request.ignoreValue ? (previous?.value ?? EMPTY_BYTES) : request.value;
    const lease = request.ignoreLease ? (before?.lease ?? 0n) : request.lease;
    this.#write(request.key, value, lease, before);
    if (request.prevKv) return { header: ResponseHeader.create({ revision: this.revision }), prevKv: previous };
    this.#plainPut ??= { header: ResponseHeader.create({ revision: this.revision }), prevKv: undefined };
    return this.#plainPut;
  }

  #nextSub(): number {
    this.#state.changes++;
    this.#state.changedRevision = this.revision;
    return this.changes++;
  }

  #write(key: Uint8Array, value: Uint8Array, lease: bigint, before: LiveRow | undefined): void {
    const tx = this.#tx;
    const main = this.revision;
    const sub = this.#nextSub();
    const createRevision = before ? before.createRevision : main;
    const version = before ? before.version + 1 : 1;
    const fields = { key, createRevision, modRevision: main, version, value, lease };
    const bytes = keyValueLength(fields);
    const space = tx.reserve("key", REVISION_BYTES, bytes);
    writeRevisionKey(space.bytes, main, sub, space.keyAt);
    writeKeyValue(space.bytes, space.valueAt, fields);
    if (this.#isWatched) this.#ensureLog().addPut(fields, bytes, this.operationsLeft, before);
    const row = { main, sub, createRevision, version, lease };
    this.#cacheLastKey(key, row);
    this.#lastPair = fields;
    this.putBytes += key.length + value.length;
    if (isLongKey(key)) {
      this.#indexLongKey(key, revisionKey(main, sub), sub, row);
      return;
    }
    putLiveRow(tx, key, row);
    if (before) {
      putPastRow(tx, key, before, main);
      this.#state.counts.changed(key, main);
    } else this.#state.counts.added(tx, key, main);
    const leaseBefore = before?.lease ?? 0n;
    if (leaseBefore !== lease) {
      if (leaseBefore !== 0n) tx.delete("leased", leasedKey(leaseBefore, key));
      if (lease !== 0n) tx.put("leased", leasedKey(lease, key), EMPTY_BYTES);
    }
  }

  /** `row` is undefined for a deletion. */
  #indexLongKey(key: Uint8Array, revisionRowKey: Uint8Array, sub: number, row?: LiveRow): void {
    this.#spent += weightOfRow(key);
    this.#tx.put("past", longKeyRow(revisionRowKey), EMPTY_BYTES);
    indexChange(this.reader.longKeys, key, { main: this.revision, sub }, row);
    this.#state.counts.changedLongKey(key, this.revision);
  }

  /** Deletes a range. Reads the previous pairs (possibly the whole store) only if a caller waits for the response. */
  *deleteRange(request: DeleteRangeRequest, isAwaited: boolean): Slices<DeleteRangeResponse> {
    const countBefore = this.changes;
    const prevKvs: KeyValue[] = [];
    for (let range = keyRange(request.key, request.rangeEnd); ;) {
      const { found, next } = this.#findBatch(range);
      for (const { key, row } of found) {
        if (request.prevKv && isAwaited) prevKvs.push(this.#pairOf(row));
        this.#remove(key, row);
        if (this.spend(1)) yield;
      }
      if (!next) break;
      if (this.spend(0)) yield;
      range = { ...range, start: next };
    }
    const header = ResponseHeader.create({ revision: this.currentRevision });
    return { header, deleted: this.changes - countBefore, prevKvs };
  }

  /** Returns the first live keys of a range, and the key at which the next batch starts. */
  #findBatch(range: KeyRange) {
    const found: { key: Uint8Array; row: LiveRow }[] = [];
    let next: Uint8Array | undefined;
    let left = this.#state.limits.writeSliceKeys;
    const visit: LiveVisitor = (key, row) => {
      if (left-- <= 0) next = key;
      else if (row.length > 0) found.push({ key, row: decodeLiveRow(row) });
      else this.#spent++;
      return !next;
    };
    walkLive(this.reader, range, visit, true);
    return { found, next };
  }

  #pairOf(row: LiveRow): KeyValue {
    const stored = loadKeyValue(this.reader, row);
    this.#spent += Math.floor(stored.length / WRITE_BYTES_PER_KEY);
    return readKeyValue(Buffer.from(stored)) as KeyValue;
  }

  *deleteLeaseKeys(lease: bigint): Slices<void> {
    for (const key of yield* readLeaseKeys(this.reader, lease, this.#state.limits.writeSliceKeys)) {
      const row = readLive(this.reader, key);
      if (row) this.#remove(key, row);
      if (this.spend(1)) yield;
    }
  }

  #remove(key: Uint8Array, row: LiveRow): void {
    const tx = this.#tx;
    const main = this.revision;
    const sub = this.#nextSub();
    const stored = encodeTombstone(key);
    // The key is written four times.
    this.#spent += Math.floor((4 * key.length) / WRITE_BYTES_PER_KEY);
    const rowKey = tombstoneKey(main, sub);
    this.#cacheLastKey(undefined, undefined);
    tx.put("key", rowKey, stored);
    if (isLongKey(key)) this.#indexLongKey(key, rowKey, sub);
    else {
      tx.delete("live", key);
      putPastRow(tx, key, row, main);
      tx.put("past", pastKey(key, main, sub), EMPTY_BYTES);
      if (row.lease !== 0n) tx.delete("leased", leasedKey(row.lease, key));
      this.#state.counts.removed(key, main);
    }
    if (this.#isWatched) this.#ensureLog().addDelete(key, stored, row);
  }
}
