/** Reads tables from up to two buffer layers on top of LMDB, or from an LMDB snapshot alone. */
import type { RangeOptions, Transaction } from "lmdb";
import { compareBytes, copyBytes, EMPTY_BYTES, type KeyString, keyBytes, keyString } from "../../lib/bytes.ts";
import type { Store } from "./environment.ts";
import { type Layer, lowerBound, type SortedKeys } from "./layer.ts";
import { type BackendReader, type ScanOptions, type ScanVisitor, TABLES, type Table } from "./types.ts";

const tableIndex: ReadonlyMap<Table, number> = new Map(TABLES.map((table, index) => [table, index]));

export function indexOf(table: Table): number {
  return tableIndex.get(table) as number;
}

interface FastStore {
  getBinaryFast(key: Uint8Array, options?: { transaction?: Transaction }): Buffer | undefined;
  lastSize: number;
}

type Row = { readonly key: Uint8Array; readonly value: Uint8Array };

/** Iterates over the rows of a range in LMDB, in order. */
function storeRows(
  store: Store,
  options: Omit<ScanOptions, "limit">,
  transaction: Transaction | undefined,
): Iterator<Row | Uint8Array> {
  const { reverse = false, keysOnly = false } = options;
  const low = options.start && options.start.length > 0 ? options.start : undefined;
  const high = options.end;
  // In reverse, a missing `end` must be passed explicitly; otherwise lmdb stops before the one-byte key 0x00.
  // List the fields one by one: spreading `options` takes as long as a short scan.
  const request = {
    start: reverse ? high : low,
    end: reverse ? low : high,
    reverse,
    exclusiveStart: reverse && high !== undefined,
    inclusiveEnd: reverse && low !== undefined,
    values: !keysOnly,
    transaction,
  };
  const rows = store.withoutSums.getRange(request as unknown as Parameters<Store["getRange"]>[0]);
  return rows[Symbol.iterator]() as unknown as Iterator<Row | Uint8Array>;
}

function isEmptyRange({ start, end, limit }: ScanOptions): boolean {
  if (limit !== undefined && limit <= 0) return true;
  if (end === undefined) return false;
  return end.length === 0 || (start !== undefined && compareBytes(start, end) >= 0);
}

function peekStore(store: Store, key: Uint8Array, transaction: Transaction | undefined): Uint8Array | undefined {
  const fast = store as unknown as FastStore;
  const found = fast.getBinaryFast(key, transaction ? { transaction } : undefined);
  // lmdb returns a shared buffer that is larger than the value, so return a view of the value only.
  return found && new Uint8Array(found.buffer, found.byteOffset, Math.max(0, fast.lastSize - store.sumBytes));
}

function scanStore(store: Store, options: ScanOptions, transaction: Transaction | undefined, visit: ScanVisitor): void {
  const { keysOnly = false } = options;
  let left = options.limit ?? Number.POSITIVE_INFINITY;
  const rows = storeRows(store, options, transaction);
  try {
    while (left-- > 0) {
      const next = rows.next();
      if (next.done) return;
      const go = keysOnly
        ? visit(next.value as Uint8Array, EMPTY_BYTES)
        : visit((next.value as Row).key, (next.value as Row).value);
      if (go === false) return;
    }
  } finally {
    rows.return?.();
  }
}

/** Cursor over the keys of a layer in a range; from the end if reversed. */
class LayerCursor {
  readonly layer: Layer;
  readonly #keys: SortedKeys;
  readonly #step: 1 | -1;
  #at: number;
  readonly #stop: number;

  constructor(layer: Layer, table: number, options: ScanOptions) {
    this.layer = layer;
    this.#keys = layer.keys(table);
    const low = options.start ? lowerBound(this.#keys, keyString(options.start)) : 0;
    const high = options.end ? lowerBound(this.#keys, keyString(options.end)) : this.#keys.length;
    this.#step = options.reverse ? -1 : 1;
    this.#at = options.reverse ? high - 1 : low;
    this.#stop = options.reverse ? low - 1 : high;
  }

  get isEmpty(): boolean {
    return this.#step === 1 ? this.#at >= this.#stop : this.#at <= this.#stop;
  }

  get key(): KeyString | undefined {
    return this.isEmpty ? undefined : this.#keys.key(this.#at);
  }

  /** Entry of the current key. */
  get entry(): number {
    return this.#keys.entry(this.#at);
  }

  advance(): void {
    this.#at += this.#step;
  }
}

/** Scans LMDB merged with the layers. `cursors` are ordered from the newest layer to the oldest. */
function scanMerged(
  cursors: readonly LayerCursor[],
  store: Store,
  table: number,
  options: ScanOptions,
  visit: ScanVisitor,
): void {
  const { reverse = false, keysOnly = false } = options;
  const comesBefore = (a: KeyString, b: KeyString): boolean => (reverse ? a > b : a < b);
  let left = options.limit ?? Number.POSITIVE_INFINITY;
  const rows = storeRows(store, options, undefined);
  try {
    let row = rows.next();
    let rowKey = row.done ? undefined : keyString(keysOnly ? (row.value as Uint8Array) : (row.value as Row).key);
    while (left > 0) {
      // The newest layer that contains the next key provides it; the other layers and LMDB skip it.
      let next: KeyString | undefined;
      let from: LayerCursor | undefined;
      for (const cursor of cursors) {
        const key = cursor.key;
        if (key !== undefined && (next === undefined || comesBefore(key, next))) {
          next = key;
          from = cursor;
        }
      }
      if (rowKey !== undefined && (next === undefined || comesBefore(rowKey, next))) {
        left--;
        const go = keysOnly
          ? visit(row.value as Uint8Array, EMPTY_BYTES)
          : visit((row.value as Row).key, (row.value as Row).value);
        if (go === false) return;
      } else if (next !== undefined && from) {
        const value = from.layer.valueOf(table, from.entry);
        for (const cursor of cursors) if (cursor.key === next) cursor.advance();
        if (value || options.withDeleted) {
          left--;
          if (visit(keyBytes(next), keysOnly || !value ? EMPTY_BYTES : copyBytes(value)) === false) return;
        }
        if (rowKey !== next) continue;
      } else return;
      row = rows.next();
      rowKey = row.done ? undefined : keyString(keysOnly ? (row.value as Uint8Array) : (row.value as Row).key);
    }
  } finally {
    rows.return?.();
  }
}

/** Reads the newest state through its layers, or, without layers, the state that a read transaction pins. */
export class TableReader implements BackendReader {
  protected stores: readonly Store[];
  /** Newest first: the open layer and, during a commit, the one being committed. */
  protected layers: readonly Layer[] = [];
  readonly #transaction: Transaction | undefined;

  constructor(stores: readonly Store[], transaction?: Transaction) {
    this.stores = stores;
    this.#transaction = transaction;
  }

  get(table: Table, key: Uint8Array): Uint8Array | undefined {
    const value = this.peek(table, key);
    return value && copyBytes(value);
  }

  peek(table: Table, key: Uint8Array): Uint8Array | undefined {
    const index = indexOf(table);
    for (const layer of this.layers) {
      const value = layer.find(index, key);
      if (value === null) return undefined;
      if (value !== undefined) return value;
    }
    return peekStore(this.stores[index] as Store, key, this.#transaction);
  }

  has(table: Table, key: Uint8Array): boolean {
    return this.peek(table, key) !== undefined;
  }

  scan(table: Table, options: ScanOptions, visit: ScanVisitor): void {
    if (isEmptyRange(options)) return;
    const index = indexOf(table);
    const store = this.stores[index] as Store;
    const cursors: LayerCursor[] = [];
    for (const layer of this.layers) {
      if (!layer.has(index)) continue;
      const cursor = new LayerCursor(layer, index, options);
      if (!cursor.isEmpty) cursors.push(cursor);
    }
    if (cursors.length === 0) scanStore(store, options, this.#transaction, visit);
    else scanMerged(cursors, store, index, options, visit);
  }

  first(table: Table, options: Omit<ScanOptions, "limit">): Row | undefined {
    return firstOf(this, table, options);
  }

  count(table: Table, { start, end }: Pick<ScanOptions, "start" | "end">): number {
    const range = { start, end };
    if (isEmptyRange(range)) return 0;
    const index = indexOf(table);
    const store = this.stores[index] as Store;
    let count = store.getKeysCount({ ...this.#rangeFrom(start), ...(end && { end }) });
    const seen = new Set<KeyString>();
    for (const layer of this.layers) {
      if (!layer.has(index)) continue;
      for (const cursor = new LayerCursor(layer, index, range); !cursor.isEmpty; cursor.advance()) {
        const key = cursor.key as KeyString;
        if (seen.has(key)) continue;
        seen.add(key);
        if (layer.valueOf(index, cursor.entry)) count++;
        if (peekStore(store, keyBytes(key), undefined)) count--;
      }
    }
    return count;
  }

  ahead(table: Table, start: Uint8Array | undefined, rows: number): { key: Uint8Array | undefined; count: number } {
    const index = indexOf(table);
    const [key] = (this.stores[index] as Store).getKeys({ ...this.#rangeFrom(start), offset: rows, limit: 1 });
    const isBuffered = this.layers.some((layer) => layer.has(index));
    return { key, count: key && !isBuffered ? rows : this.count(table, { start, end: key }) };
  }

  #rangeFrom(start: Uint8Array | undefined): RangeOptions {
    const transaction = this.#transaction;
    return { ...(start?.length ? { start } : undefined), ...(transaction && { transaction }) };
  }
}

export function firstOf(
  reader: Pick<BackendReader, "scan">,
  table: Table,
  options: Omit<ScanOptions, "limit">,
): Row | undefined {
  let found: Row | undefined;
  reader.scan(table, { ...options, limit: 1 }, (key, value) => {
    found = { key, value };
    return false;
  });
  return found;
}
