import { badArgs, keyText, toBytes } from "@etcd-ts/cli";
import { keyAfter, keyAndEnd, prefixRangeEnd } from "@etcd-ts/client/internal";

/** Returns whether a range with this end has no upper bound. */
export const isOpen = (rangeEnd: Uint8Array): boolean => rangeEnd.length === 1 && rangeEnd[0] === 0;
/** The smallest key; etcdctl sends it for an empty key in requests for all keys. */
export const FIRST_KEY = Uint8Array.of(0);

export { keyCountText } from "@etcd-ts/cli";

export interface KeyRange {
  readonly key: Uint8Array;
  /** Empty for a single key. */
  readonly rangeEnd: Uint8Array;
}

/** Returns the range of all keys that begin with `key`; an empty `key` selects all keys. */
export const prefixRange = (key: Uint8Array): KeyRange => keyAndEnd(key, { prefix: true });

/** Converts a single key to a one-key range, so that it can be listed. Returns a range unchanged. */
export const listableRange = ({ key, rangeEnd }: KeyRange): KeyRange => ({
  key,
  rangeEnd: rangeEnd.length > 0 ? rangeEnd : keyAfter(key),
});

/** Describes a range for messages, such as `under /config/` in "Delete 3 keys under /config/?". */
export function rangeText({ key, rangeEnd }: KeyRange): string {
  const start = keyText(key);
  if (isOpen(rangeEnd)) return Buffer.compare(key, FIRST_KEY) <= 0 ? "in the whole cluster" : `from ${start} on`;
  if (Buffer.compare(rangeEnd, prefixRangeEnd(key)) === 0) return `under ${start}`;
  return `from ${start} up to, but not including, ${keyText(rangeEnd)}`;
}

/** Returns the range selected by KEY, RANGE_END, --prefix and --from-key. */
export const keyRange = (key: string, end: string | undefined, prefix: boolean, fromKey: boolean): KeyRange =>
  keyAndEnd(toBytes(key), { prefix, fromKey, rangeEnd: end === undefined ? undefined : toBytes(end) });

/** @throws ExitError 128 if two mutually exclusive flags are set */
export function requireNotBoth(one: boolean, other: boolean, names: string): void {
  if (one && other) throw badArgs(`${names} cannot be set at the same time, choose one`);
}

/** @throws ExitError 128 */
export function requireNoRangeFlag(hasRangeFlag: boolean): void {
  if (hasRangeFlag) {
    throw badArgs("too many arguments, only accept one argument when `--prefix` or `--from-key` is set");
  }
}

/** For a single key that looks like a folder or a glob. */
export const PREFIX_HINT = "For all keys that start with a text, use --prefix, without a *.";
