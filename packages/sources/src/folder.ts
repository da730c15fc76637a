// Notices that a name which is no key was meant as a prefix.
import { keyText, type Output } from "@etcd-ts/cli";
import { type KeySource, prefixSpan } from "./source.ts";

/** Returns whether keys start with a name that is no key itself; false if they cannot be read, as without permission. */
export async function isFolder(source: Pick<KeySource, "read">, name: Uint8Array, revision = 0): Promise<boolean> {
  const found = await source.read({ ...prefixSpan(name), revision, limit: 1, keysOnly: true }).catch(() => undefined);
  return (found?.kvs[0]?.key.length ?? 0) > name.length;
}

/** @param verb what the command does with keys */
export const folderWarning = (name: Uint8Array, verb: string): string =>
  `Warning: ${keyText(name)} is not a key, but the prefix of other keys. To ${verb} those, add --prefix.`;

interface SingleKey {
  readonly key: Uint8Array;
  readonly verb: string;
  readonly revision?: number;
}

/** Warns if a single key is a folder. A stored source must have been opened for the key's prefix. */
export async function warnOfFolder(
  err: Output,
  source: Pick<KeySource, "read">,
  { key, verb, revision }: SingleKey,
): Promise<void> {
  if (await isFolder(source, key, revision)) err.write(`${folderWarning(key, verb)}\n`);
}
