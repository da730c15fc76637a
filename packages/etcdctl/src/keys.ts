// Keys and key ranges.
import { badArgs, keyText, toBytes } from "@etcd-ts/cli";

/** Range end that means "no upper bound". */
export const NO_END = Uint8Array.of(0);
/** Returns whether a range with this end has no upper bound. */
export const isOpen = (rangeEnd: Uint8Array): boolean => rangeEnd.length === 1 && rangeEnd[0] === 0;
/** The smallest key; etcdctl sends it for an empty key in requests for all keys. */
export const FIRST_KEY = Uint8Array.of(0);

/** Returns the end of the range of keys that begin with `prefix`; NO_END if every byte is 0xff. */
export function prefixEnd(prefix: Uint8Array): Uint8Array {
  for (let i = prefix.length - 1; i >= 0; i--) {
    if ((prefix[i] as number) < 0xff) {
      const end = Uint8Array.from(prefix.subarray(0, i + 1));
      end[i] = (end[i] as number) + 1;
      return end;
    }
  }
  return NO_END;
}

/** `1 key` or `2 keys`. */
export const countedKeys = (count: number): string => `${count} ${count === 1 ? "key" : "keys"}`;

export interface KeyRange {
  readonly key: Uint8Array;
  /** Empty for a single key. */
  readonly rangeEnd: Uint8Array;
}

/** Returns the range of all keys that begin with `key`; an empty `key` selects all keys. */
export const prefixRange = (key: Uint8Array): KeyRange =>
  key.length === 0 ? { key: FIRST_KEY, rangeEnd: NO_END } : { key, rangeEnd: prefixEnd(key) };

/** Returns the range of all keys from `key` on. */
export const fromKeyRange = (key: Uint8Array): KeyRange => ({
  key: key.length === 0 ? FIRST_KEY : key,
  rangeEnd: NO_END,
});

/** Describes a range for messages, such as `under /config/` in "Delete 3 keys under /config/?". */
export function rangeText({ key, rangeEnd }: KeyRange): string {
  const start = keyText(key);
  if (isOpen(rangeEnd)) return Buffer.compare(key, FIRST_KEY) <= 0 ? "in the whole cluster" : `from ${start} on`;
  if (Buffer.compare(rangeEnd, prefixEnd(key)) === 0) return `under ${start}`;
  return `from ${start} up to, but not including, ${keyText(rangeEnd)}`;
}

/** Returns the range selected by KEY, RANGE_END, --prefix and --from-key. */
export function keyRange(key: string, end: string | undefined, prefix: boolean, fromKey: boolean): KeyRange {
  if (prefix) return prefixRange(toBytes(key));
  if (fromKey) return fromKeyRange(toBytes(key));
  return { key: toBytes(key), rangeEnd: end === undefined ? new Uint8Array(0) : toBytes(end) };
}

/** @throws ExitError 128 if two mutually exclusive flags are set */
export function refuseBoth(one: boolean, other: boolean, names: string): void {
  if (one && other) throw badArgs(`${names} cannot be set at the same time, choose one`);
}

/** @throws ExitError 128 */
export function refuseRangeEnd(hasRangeFlag: boolean): void {
  if (hasRangeFlag) {
    throw badArgs("too many arguments, only accept one argument when `--prefix` or `--from-key` is set");
  }
}
