/** The keys from `key` up to, but not including, `rangeEnd`. As in etcd, an end of one zero byte is no end. */
export interface KeySpan {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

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
