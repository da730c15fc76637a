// Sorts and filters a range of a snapshot or a backup, as etcd does for its own keys.
import { type RangeRequest, SortOrder, SortTarget } from "@etcd-ts/client/wire";
import { eachListedKey, type KeySource, KeySpool, type StoredKey, scanPages, withoutValue } from "@etcd-ts/sources";

/** Number of values that are taken from the spool at a time. */
const PRINTED_KEYS = 64;

type Comparison = (a: StoredKey, b: StoredKey) => number;

const byKey: Comparison = (a, b) => Buffer.compare(a.key, b.key);

/** By etcd's number for --sort-by. */
const SORT_TARGETS: readonly Comparison[] = [
  byKey,
  (a, b) => a.version - b.version,
  (a, b) => a.createRevision - b.createRevision,
  (a, b) => a.modRevision - b.modRevision,
  (a, b) => Buffer.compare(a.value, b.value),
];

const isWithin = (revision: number, min: number, max: number): boolean =>
  revision >= min && (max === 0 || revision <= max);

export const hasRevisions = ({ createRevision, modRevision }: StoredKey, request: RangeRequest): boolean =>
  isWithin(createRevision, request.minCreateRevision, request.maxCreateRevision) &&
  isWithin(modRevision, request.minModRevision, request.maxModRevision);

/** Yields at least one page. `more` is true if the limit has cut off the result. */
export async function* orderedPages(
  source: KeySource,
  request: RangeRequest,
): AsyncGenerator<{ readonly kvs: readonly StoredKey[]; readonly more: boolean }> {
  const { sortTarget, sortOrder, keysOnly, revision } = request;
  const isByValue = sortTarget === SortTarget.Value;
  const limit = request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
  const [compare = byKey, sign] = [SORT_TARGETS[sortTarget], sortOrder === SortOrder.Descend ? -1 : 1];
  const listed: StoredKey[] = [];
  const cut = (): boolean => listed.sort((a, b) => sign * compare(a, b)).splice(limit).length > 0;
  let more = false;
  for await (const { kvs } of scanPages(source, request, { revision, keysOnly: !isByValue })) {
    // Without a copy, each key would keep its whole page in memory.
    for (const each of kvs.filter((stored) => hasRevisions(stored, request)))
      listed.push(isByValue ? { ...withoutValue(each), value: Buffer.from(each.value) } : withoutValue(each));
    if (listed.length > 2 * limit) more = cut();
  }
  more = cut() || more;
  using spool = new KeySpool();
  const numbers = isByValue || keysOnly ? undefined : await spoolValues(source, listed, revision, spool);
  const storedAt = (at: number): StoredKey => (numbers ? spool.read(numbers[at] as number) : (listed[at] as StoredKey));
  for (let at = 0; at === 0 || at < listed.length; at += PRINTED_KEYS) {
    const kvs = Array.from({ length: Math.min(PRINTED_KEYS, listed.length - at) }, (_, i) => storedAt(at + i));
    yield { kvs: keysOnly ? kvs.map(withoutValue) : kvs, more };
  }
}

/** Returns the number of each key in the spool. Reads in the order of the keys, which takes the fewest requests. */
async function spoolValues(
  source: KeySource,
  listed: readonly StoredKey[],
  revision: number,
  spool: KeySpool,
): Promise<Uint32Array> {
  const keyAt = (position: number): Uint8Array => (listed[position] as StoredKey).key;
  const positions = [...listed.keys()].sort((a, b) => Buffer.compare(keyAt(a), keyAt(b)));
  const numbers = new Uint32Array(listed.length);
  for await (const stored of eachListedKey(source, positions.map(keyAt), revision)) {
    const number = spool.add(stored);
    numbers[positions[number] as number] = number;
  }
  return numbers;
}
