// What listings and searches read from: a cluster, or the keys of a file.
import { ExitError } from "@etcd-ts/cli";

export interface StoredKey {
  readonly key: Uint8Array;
  /** May be empty if the request had `keysOnly`. */
  readonly value: Uint8Array;
  /** Size of the value, from a source that keeps no values. */
  readonly valueBytes?: number;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly lease: bigint;
}

/** The keys from `key` up to, but not including, `rangeEnd`. As in etcd, an end of one zero byte is no end. */
export interface KeySpan {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

export interface KeyRequest extends KeySpan {
  /** 0 is the latest. */
  readonly revision: number;
  /** At least 1. */
  readonly limit: number;
  readonly keysOnly: boolean;
}

export interface KeyResponse {
  /** The revision that was read. */
  readonly revision: number;
  /** The first `limit` keys, in byte order. */
  readonly kvs: readonly StoredKey[];
  /** Number of keys in the range, whatever the limit. */
  readonly count: number;
}

export interface KeySource {
  read(request: KeyRequest): Promise<KeyResponse>;
}

/** The user may read no part of a range. */
export class UnreadableError extends ExitError {}

export const isNoEnd = (rangeEnd: Uint8Array): boolean => rangeEnd.length === 1 && rangeEnd[0] === 0;

export const isBeforeEnd = (key: Uint8Array, rangeEnd: Uint8Array): boolean =>
  isNoEnd(rangeEnd) || Buffer.compare(key, rangeEnd) < 0;

/** Returns the keys that both spans have; undefined if there can be none. */
export function overlap(one: KeySpan, other: KeySpan): KeySpan | undefined {
  const key = Buffer.compare(one.key, other.key) > 0 ? one.key : other.key;
  const rangeEnd = !isNoEnd(one.rangeEnd) && isBeforeEnd(one.rangeEnd, other.rangeEnd) ? one.rangeEnd : other.rangeEnd;
  return isBeforeEnd(key, rangeEnd) ? { key, rangeEnd } : undefined;
}

/** Returns the key that follows `key` immediately. */
export const keyAfter = (key: Uint8Array): Uint8Array => Buffer.concat([key, Uint8Array.of(0)]);

/** Keys in byte order, by position. */
export interface SortedKeys {
  readonly length: number;
  keyAt(position: number): Uint8Array;
  storedAt(position: number): StoredKey;
}

/** Returns a source of keys that have one revision only. */
export function sortedSource(keys: SortedKeys, revision: number): KeySource {
  const countWhile = (holds: (key: Uint8Array) => boolean): number => {
    let low = 0;
    for (let high = keys.length; low < high; ) {
      const middle = (low + high) >>> 1;
      if (holds(keys.keyAt(middle))) low = middle + 1;
      else high = middle;
    }
    return low;
  };
  return {
    read({ key, rangeEnd, limit }) {
      const start = countWhile((each) => Buffer.compare(each, key) < 0);
      const count = Math.max(countWhile((each) => isBeforeEnd(each, rangeEnd)) - start, 0);
      const kvs = Array.from({ length: Math.min(count, limit) }, (_, i) => keys.storedAt(start + i));
      return Promise.resolve({ revision, kvs, count });
    },
  };
}
