// The page names keys as the commands print them, with Go's escapes.
import { toBytes, unquoteInside } from "@etcd-ts/cli";

export function keyOf(text: string): Uint8Array {
  const key = unquoteInside(text);
  if (key === undefined) throw new Error(`${text} is not a key: write \\\\ for a backslash, and \\" for a quote`);
  return toBytes(key);
}

/** Returns a string with one character for each byte, which sorts as the key does. */
export const latin1 = (key: Uint8Array): string =>
  Buffer.from(key.buffer, key.byteOffset, key.length).toString("latin1");

export const hasPrefix = (key: Uint8Array, prefix: Uint8Array): boolean =>
  Buffer.compare(key.subarray(0, prefix.length), prefix) === 0;
