/**
 * Transactions. All comparisons on all levels are evaluated on the state before the transaction. Then the operations of
 * the chosen branches are checked, and only if none can fail is anything written.
 */
import {
  type Compare,
  CompareResult,
  CompareTarget,
  EtcdError,
  type KeyValue,
  type RequestOp,
  ResponseHeader,
  type ResponseOp,
  type TxnRequest,
  type TxnResponse,
} from "@etcd-ts/client/wire";
import { assert } from "../lib/assert.ts";
import { compareBytes, copyBytes, EMPTY_BYTES } from "../lib/bytes.ts";
import type { Slices } from "../lib/scheduling/slices.ts";
import { decodeLiveRow, type LiveRow, readKeyValue } from "../storage/index.ts";
import type { IndexReader } from "./index-reader.ts";
import { readLive, walkLive } from "./key-index.ts";
import { keyRange } from "./key-range.ts";
import {
  COMPARED_INTERVAL_COST,
  COMPARED_KEYS_MAX,
  COMPARED_VALUE_COST,
  COMPARED_PREFIX_BYTES,
  COMPARED_LONG_VALUE_COST,
} from "./limits.ts";
import { checkRevision, ReadView } from "./range/read-view.ts";
import { loadKeyValue } from "./range/pairs.ts";
import { TxnRanges } from "./range/txn-ranges.ts";
import type { StoreState } from "./state.ts";
import type { LeaseAttacher } from "./types.ts";
import type { WriteTxn } from "./write-txn.ts";

/** Execution path of a transaction: its chosen branch, and the paths of that branch's nested transactions, in order. */
export interface TxnPath {
  readonly succeeded: boolean;
  readonly operations: readonly RequestOp[];
  readonly nested: readonly TxnPath[];
}

/** Pair size above which caching a prefix of the value is cheaper than reading the pair again. */
const LARGE_PAIR_BYTES = 8 * COMPARED_PREFIX_BYTES;

const NONE_NESTED: readonly TxnPath[] = [];

/** State on which comparisons are evaluated. */
export interface CompareView {
  readonly reader: IndexReader;
  /** Returns the row of `live`. */
  live(key: Uint8Array): LiveRow | undefined;
}

/** Reads values for comparisons. Caches prefixes of large ones, which a transaction can compare thousands of times. */
class ComparedValues {
  readonly #reader: IndexReader;
  /** Prefixes of the values of large pairs, by revision. */
  #prefixes: Map<string, Uint8Array> | undefined;

  constructor(reader: IndexReader) {
    this.#reader = reader;
  }

  /** Returns enough of a value to compare it with `wanted`; valid until the next read. */
  read(row: LiveRow, wanted: Uint8Array): Uint8Array {
    const known = wanted.length < COMPARED_PREFIX_BYTES && this.#prefixes?.get(`${row.main}.${row.sub}`);
    if (known) return known;
    const stored = loadKeyValue(this.#reader, row);
    const { value } = readKeyValue(stored);
    if (stored.length > LARGE_PAIR_BYTES) {
      this.#prefixes ??= new Map();
      this.#prefixes.set(`${row.main}.${row.sub}`, copyBytes(value.subarray(0, COMPARED_PREFIX_BYTES)));
    }
    return value;
  }
}

const wantedValue = ({ targetUnion }: Compare): Uint8Array =>
  targetUnion?.kind === "value" ? targetUnion.value : EMPTY_BYTES;

/** Chooses the branches on all levels, based on the state of `view`. */
export function choosePath(view: CompareView, request: TxnRequest, values = new ComparedValues(view.reader)): TxnPath {
  const succeeded = request.compare.every((compare) => holds(view, values, compare));
  const operations = succeeded ? request.success : request.failure;
  let nested: TxnPath[] | undefined;
  for (const { request: operation } of operations) {
    if (operation?.kind !== "requestTxn") continue;
    nested ??= [];
    nested.push(choosePath(view, operation.value, values));
  }
  return { succeeded, operations, nested: nested ?? NONE_NESTED };
}

/**
 * Throws TooManyOps if comparisons of intervals cover too many keys. Every member evaluates them during apply, which
 * blocks all other requests.
 */
export function checkCompares(state: StoreState, request: TxnRequest): void {
  keysLeftAfter(state, request, COMPARED_KEYS_MAX);
}

/** Returns whether the result of {@link checkCompares} can depend on the stored keys. */
export function countsKeys({ compare, success, failure }: TxnRequest): boolean {
  const counts = ({ request }: RequestOp): boolean => request?.kind === "requestTxn" && countsKeys(request.value);
  return compare.some(({ rangeEnd }) => rangeEnd.length > 0) || success.some(counts) || failure.some(counts);
}

function costPerKey(compare: Compare): number {
  if (compare.target !== CompareTarget.Value) return 1;
  return wantedValue(compare).length < COMPARED_PREFIX_BYTES ? COMPARED_VALUE_COST : COMPARED_LONG_VALUE_COST;
}

/** Throws as soon as the limit is exceeded, because counting takes time too. */
function keysLeftAfter(state: StoreState, { compare, success, failure }: TxnRequest, keysMax: number): number {
  let left = keysMax;
  for (const one of compare) {
    if (one.rangeEnd.length === 0) continue;
    left -= COMPARED_INTERVAL_COST;
    if (left >= 0) left -= state.count(keyRange(one.key, one.rangeEnd)) * costPerKey(one);
    if (left < 0) throw new EtcdError("TooManyOps");
  }
  return keysLeftAfterOperations(state, failure, keysLeftAfterOperations(state, success, left));
}

function keysLeftAfterOperations(state: StoreState, operations: readonly RequestOp[], keysMax: number): number {
  let left = keysMax;
  for (const { request } of operations) {
    if (request?.kind === "requestTxn") left = keysLeftAfter(state, request.value, left);
  }
  return left;
}

const NO_KEY: LiveRow = { main: 0, sub: 0, createRevision: 0, version: 0, lease: 0n };
const NO_VALUES = { read: (): Uint8Array => EMPTY_BYTES };

/**
 * Returns whether a condition holds for every key of its interval. If the interval has no key, revisions, version and
 * lease count as 0, and a condition on the value is false.
 */
function holds(view: CompareView, values: ComparedValues, compare: Compare): boolean {
  let result: boolean | undefined;
  const range = keyRange(compare.key, compare.rangeEnd);
  if (range.isSingle) {
    const live = view.live(compare.key);
    if (live) return holdsFor(values, compare, live);
  } else {
    walkLive(view.reader, range, (_key, row) => {
      result = holdsFor(values, compare, decodeLiveRow(row));
      return result;
    });
  }
  return result ?? holdsForPair(compare, undefined);
}

/** Returns whether a condition holds for a pair, or for a missing key. */
export function holdsForPair(compare: Compare, pair: KeyValue | undefined): boolean {
  if (!pair) return compare.target !== CompareTarget.Value && holdsFor(NO_VALUES, compare, NO_KEY);
  return holdsFor({ read: () => pair.value }, compare, { ...pair, main: pair.modRevision, sub: 0 });
}

function holdsFor(values: Pick<ComparedValues, "read">, compare: Compare, row: LiveRow): boolean {
  const order = compareWith(values, compare, row);
  switch (compare.result) {
    case CompareResult.Equal:
      return order === 0;
    case CompareResult.NotEqual:
      return order !== 0;
    case CompareResult.Greater:
      return order > 0;
    case CompareResult.Less:
      return order < 0;
    default:
      return true;
  }
}

/** Compares only the union member that the target selects; if another one or none is set, it counts as zero. */
function compareWith(values: Pick<ComparedValues, "read">, compare: Compare, row: LiveRow): number {
  const { target, targetUnion: wanted } = compare;
  switch (target) {
    case CompareTarget.Value:
      return compareBytes(values.read(row, wantedValue(compare)), wantedValue(compare));
    case CompareTarget.Create:
      return row.createRevision - (wanted?.kind === "createRevision" ? wanted.value : 0);
    case CompareTarget.Mod:
      return row.main - (wanted?.kind === "modRevision" ? wanted.value : 0);
    case CompareTarget.Version:
      return row.version - (wanted?.kind === "version" ? wanted.value : 0);
    case CompareTarget.Lease: {
      const lease = wanted?.kind === "lease" ? wanted.value : 0n;
      return row.lease === lease ? 0 : row.lease > lease ? 1 : -1;
    }
    default:
      return 0;
  }
}

/**
 * Throws for operations that would fail halfway: keeping the value or lease of a missing key, an unknown lease, an
 * unreadable revision. Unlike in a plain range request, a negative revision does not mean the newest one. Like etcd,
 * checks all puts before all ranges, because the client gets the first error.
 */
export function checkPath(state: StoreState, leases: LeaseAttacher, path: TxnPath): void {
  checkPuts(state, leases, path);
  checkRanges(state, path);
}

function checkPuts(state: StoreState, leases: LeaseAttacher, path: TxnPath): void {
  let nested = 0;
  for (const { request } of path.operations) {
    if (!request) throw new EtcdError("KeyNotFound");
    if (request.kind === "requestTxn") checkPuts(state, leases, path.nested[nested++] as TxnPath);
    if (request.kind !== "requestPut") continue;
    const { key, lease, ignoreValue, ignoreLease } = request.value;
    if ((ignoreValue || ignoreLease) && !readLive(state.reader, key)) throw new EtcdError("KeyNotFound");
    if (lease !== 0n && !leases.has(lease)) throw new EtcdError("LeaseNotFound");
  }
}

function checkRanges(state: StoreState, path: TxnPath): void {
  let nested = 0;
  for (const { request } of path.operations) {
    if (request?.kind === "requestTxn") checkRanges(state, path.nested[nested++] as TxnPath);
    if (request?.kind === "requestRange" && request.value.revision !== 0) checkRevision(state, request.value.revision);
  }
}

/**
 * Executes a checked path. The header of each TxnResponse is empty; the caller sets the outermost one. Skips the ranges
 * if no caller waits for the response, because they change nothing.
 */
export function* runPath(txn: WriteTxn, path: TxnPath, isAwaited: boolean): Slices<TxnResponse> {
  let nested = 0;
  let lastPut: ResponseOp | undefined;
  const responses: ResponseOp[] = [];
  while (responses.length < path.operations.length) {
    if (txn.spend(1)) yield;
    const { request } = path.operations[responses.length] as RequestOp;
    assert(request, "a checked path contains an empty operation");
    txn.operationsLeft = path.operations.length - 1 - responses.length;
    if (request.kind === "requestRange") {
      responses.push({ response: isAwaited ? { kind: "responseRange", value: txn.range(request.value) } : undefined });
    } else if (request.kind === "requestPut") {
      const value = txn.putUnchecked(request.value);
      // Most puts have the same response, so share it.
      if (lastPut?.response?.value !== value) lastPut = { response: { kind: "responsePut", value } };
      responses.push(lastPut);
    } else if (request.kind === "requestDeleteRange") {
      const value = yield* txn.deleteRange(request.value, isAwaited);
      responses.push({ response: { kind: "responseDeleteRange", value } });
    } else {
      const value = yield* runPath(txn, path.nested[nested++] as TxnPath, isAwaited);
      responses.push({ response: { kind: "responseTxn", value } });
    }
  }
  return { header: ResponseHeader.create(), succeeded: path.succeeded, responses };
}

/** Executes a transaction that contains only ranges. Throws like {@link checkPath}. */
export function runReadOnly(state: StoreState, request: TxnRequest): TxnResponse {
  const { reader, currentRevision } = state;
  const path = choosePath({ reader, live: (key) => readLive(reader, key) }, request);
  checkRanges(state, path);
  const ranges = new TxnRanges(state.limits.txnRangeKeys);
  const header = ResponseHeader.create({ revision: currentRevision });
  const responses = path.operations.map(({ request: operation }): ResponseOp => {
    if (operation?.kind !== "requestRange") throw new EtcdError("KeyNotFound");
    const view = ReadView.at(state, operation.value.revision);
    return { response: { kind: "responseRange", value: ranges.read(view, operation.value, header) } };
  });
  return { header: ResponseHeader.create({ revision: currentRevision }), succeeded: path.succeeded, responses };
}
