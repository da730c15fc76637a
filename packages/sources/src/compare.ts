// Compares a range at two revisions, without reading values.
import { type KeySpan, scanPages } from "@etcd-ts/client/internal";
import type { KeySource, StoredKey } from "./source.ts";

/** Yields the keys of a range one by one. @param revision 0 for the latest */
export async function* eachKey(
  source: KeySource,
  span: KeySpan,
  { revision, keysOnly }: { readonly revision: number; readonly keysOnly: boolean },
): AsyncGenerator<StoredKey, undefined> {
  for await (const { kvs } of scanPages(source, span, { revision, keysOnly })) yield* kvs;
}

export interface ComparedKey {
  readonly key: Uint8Array;
  readonly earlier: StoredKey | undefined;
  readonly later: StoredKey | undefined;
}

/** Yields each key that exists at one of two revisions, in order. */
export function comparedKeys(
  source: KeySource,
  span: KeySpan,
  revisions: { readonly earlier: number; readonly later: number },
): AsyncGenerator<ComparedKey> {
  const after = eachKey(source, span, { revision: revisions.later, keysOnly: true });
  const before = eachKey(source, span, { revision: revisions.earlier, keysOnly: true });
  return pairedKeys(before, after);
}

/** Yields each key that one of two sorted listings has. */
export async function* pairedKeys(
  before: AsyncIterator<StoredKey, undefined>,
  after: AsyncIterator<StoredKey, undefined>,
): AsyncGenerator<ComparedKey> {
  let [later, earlier] = [(await after.next()).value, (await before.next()).value];
  while (earlier || later) {
    const order = earlier && later ? Buffer.compare(earlier.key, later.key) : earlier ? -1 : 1;
    const { key } = (order > 0 ? later : earlier) as StoredKey;
    yield { key, earlier: order <= 0 ? earlier : undefined, later: order >= 0 ? later : undefined };
    if (order <= 0) earlier = (await before.next()).value;
    if (order >= 0) later = (await after.next()).value;
  }
}
