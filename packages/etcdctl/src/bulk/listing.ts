// Lists ranges of any size at one revision. For each request etcd counts all keys up to the end of the range, even if
// it returns only a few. So keys are listed in large pages without values; callers then read the values of each page's
// range in smaller requests.
import { keyAfter } from "@etcd-ts/sources";
import { KV, type KeyValue, ResponseHeader } from "@etcd-ts/client/wire";
import type { CommandContext, Connected } from "../context.ts";
import type { KeyRange } from "../args/keys.ts";

/** The first page is small, so that the first output follows soon. */
const FIRST_PAGE_KEYS = 1_000;
const PAGE_KEYS = 20_000;

export interface KeyPage {
  /** Without their values. */
  readonly kvs: readonly KeyValue[];
  /** The part of the range that these keys cover. */
  readonly part: KeyRange;
}

export { keyAfter };

/** Converts a single key to a one-key range, so that it can be listed. Returns a range unchanged. */
export const listableRange = ({ key, rangeEnd }: KeyRange): KeyRange => ({
  key,
  rangeEnd: rangeEnd.length > 0 ? rangeEnd : keyAfter(key),
});

/** Returns the current revision and the cluster's ID. @param key any key that the user may read */
export async function currentHeader(
  { flags }: CommandContext,
  { client }: Connected,
  key: Uint8Array,
): Promise<ResponseHeader> {
  // This is a command's first request. Nothing is lost yet, so it does not wait as long as the later ones.
  const timeoutMs = flags.milliseconds("command-timeout");
  const { header } = await client.call(KV.methods.range, { key, keysOnly: true }, { timeoutMs });
  return header ?? ResponseHeader.create({});
}

/** Yields the keys of a range in order; at least one page. */
export async function* listKeys(
  { client, timeoutMs }: Connected,
  { key, rangeEnd }: KeyRange,
  revision: number,
): AsyncGenerator<KeyPage> {
  let start = key;
  for (let limit = FIRST_PAGE_KEYS; ; limit = PAGE_KEYS) {
    const request = { key: start, rangeEnd, revision, limit, keysOnly: true };
    const { kvs, more } = await client.call(KV.methods.range, request, { timeoutMs });
    const last = kvs.at(-1);
    if (!more || !last) {
      yield { kvs, part: { key: start, rangeEnd } };
      return;
    }
    const next = keyAfter(last.key);
    yield { kvs, part: { key: start, rangeEnd: next } };
    start = next;
  }
}
