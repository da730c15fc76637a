// Lists one level of keys: those directly under a prefix, and the folders that hold the others.
import { keyAfter, keyAndEnd, scanPages } from "@etcd-ts/client/internal";
import { commonLength, mapBounded } from "@etcd-ts/cli";
import { SkippingScan } from "./skipping-scan.ts";
import { withoutValue } from "./sorted-keys.ts";
import type { KeySource, StoredKey } from "./source.ts";

/**
 * A page has this many keys for each entry that the page before gave, within these bounds. Reading through a smaller
 * folder is faster than a request that skips it.
 */
const PAGE = { keysPerEntry: 128, keysMin: 128, keysMax: 10_000 };
/** Number of folders whose keys are counted concurrently. */
const COUNTS_AT_ONCE = 8;

export interface Entry {
  /** The whole key, or the prefix of the folder, which ends with the separator. */
  readonly key: Uint8Array;
  /** Undefined for a folder. Its value may be empty. */
  readonly stored?: StoredKey;
  /** Number of keys in a folder, if the listing has seen them all in one page. */
  readonly keyCount?: number | undefined;
}

/** A folder that began in the current page, and has the latest key. */
interface OpenFolder {
  readonly entry: { readonly key: Uint8Array; keyCount: number | undefined };
  /** Index of its first key in the page. */
  readonly first: number;
}

/** Ends the folders whose names are longer than `keptLength`, before the key at index `end`. */
function closeFolders(open: OpenFolder[], { keptLength, end }: { keptLength: number; end: number }): void {
  for (let last = open.at(-1); last && last.entry.key.length > keptLength; last = open.at(-1)) {
    last.entry.keyCount = end - last.first;
    open.pop();
  }
}

export interface LevelOptions {
  /** Taken literally: `/a` lists `/a`, `/a/` and `/ab`. */
  readonly prefix: Uint8Array;
  /** Not empty. */
  readonly separator: Uint8Array;
  /** 0 or undefined is the latest. */
  readonly revision?: number | undefined;
  /** Maximum number of entries; at least 1. */
  readonly limit: number;
  /** `next` of an earlier result. Pass its revision too. */
  readonly from?: Uint8Array | undefined;
}

export interface Level {
  readonly revision: number;
  /** In byte order. */
  readonly entries: readonly Entry[];
  /** Where the next entry starts; undefined if there is none. */
  readonly next: Uint8Array | undefined;
}

interface BatchOptions extends Omit<LevelOptions, "limit"> {
  /** Number of entries that the caller expects to take. */
  readonly limit?: number;
  /** Number of levels, 1 by default. A folder is followed by its entries. */
  readonly depth?: number;
}

/** Yields the entries in byte order, in batches with their revision; at least one batch. */
export async function* levelBatches(
  source: KeySource,
  { prefix, separator, revision = 0, from, limit = PAGE.keysMax, depth = 1 }: BatchOptions,
): AsyncGenerator<Omit<Level, "next">> {
  const all = keyAndEnd(prefix, { prefix: true });
  const scan = new SkippingScan(
    source,
    from && Buffer.compare(from, all.key) > 0 ? { ...all, key: from } : all,
    revision,
  );
  let pageKeys = PAGE.keysMin;
  let previous: Uint8Array = prefix;
  do {
    const kvs = await scan.next(pageKeys);
    const entries: Entry[] = [];
    let closedFolder: Uint8Array | undefined;
    const open: OpenFolder[] = [];
    for (const [index, stored] of kvs.entries()) {
      const key = Buffer.from(stored.key.buffer, stored.key.byteOffset, stored.key.length);
      const listedLength = commonLength(previous, key);
      previous = key;
      closeFolders(open, { keptLength: listedLength, end: index });
      let level = 0;
      let end = prefix.length;
      for (let at = key.indexOf(separator, end); at >= 0 && level < depth; at = key.indexOf(separator, end)) {
        level++;
        end = at + separator.length;
        if (end <= listedLength) continue;
        const entry = { key: key.subarray(0, end), keyCount: undefined };
        entries.push(entry);
        open.push({ entry, first: index });
      }
      closedFolder = level === depth ? key.subarray(0, end) : undefined;
      if (!closedFolder) entries.push({ key, stored });
    }
    if (!scan.position) closeFolders(open, { keptLength: 0, end: kvs.length });
    if (closedFolder) scan.skip(closedFolder);
    if (kvs.length === pageKeys) {
      pageKeys = Math.max(Math.min(entries.length * PAGE.keysPerEntry, limit + 1, PAGE.keysMax), PAGE.keysMin);
    }
    yield { revision: scan.revision, entries };
  } while (scan.position);
}

/** Returns up to `limit` entries, all at one revision. */
export async function listLevel(source: KeySource, options: LevelOptions): Promise<Level> {
  const entries: Entry[] = [];
  let revision = 0;
  for await (const batch of levelBatches(source, options)) {
    revision = batch.revision;
    for (const entry of batch.entries) {
      if (entries.length === options.limit) return { revision, entries, next: entry.key };
      entries.push(entry);
    }
  }
  return { revision, entries, next: undefined };
}

/** Returns the number of keys with a prefix. */
export async function countKeys(source: KeySource, prefix: Uint8Array, revision: number): Promise<number> {
  return (await source.read({ ...keyAndEnd(prefix, { prefix: true }), revision, limit: 1, keysOnly: true })).count;
}

export interface MeasuredEntry extends Entry {
  /** The keys in the folder, or the bytes of the value. */
  readonly size: number;
}

/** Measures a listing's consecutive entries. Keys are read again with their values, which also gives their leases. */
export async function measure(
  source: KeySource,
  entries: readonly Entry[],
  revision: number,
): Promise<MeasuredEntry[]> {
  const uncounted = entries.filter(({ stored, keyCount }) => !stored && keyCount === undefined);
  const count = async (folder: Entry) => [folder, await countKeys(source, folder.key, revision)] as const;
  const counts = new Map(await mapBounded(uncounted, COUNTS_AT_ONCE, count));

  const measured: MeasuredEntry[] = [];
  while (measured.length < entries.length) {
    const entry = entries[measured.length] as Entry;
    const { key, stored, keyCount } = entry;
    if (!stored) {
      measured.push({ key, size: keyCount ?? (counts.get(entry) as number) });
      continue;
    }
    let last = measured.length;
    while (entries[last + 1]?.stored) last++;
    const span = { key, rangeEnd: keyAfter((entries[last] as Entry).key) };
    for await (const { kvs } of scanPages(source, span, { revision, keysOnly: false })) {
      for (const each of kvs) {
        const listed = withoutValue(each);
        measured.push({ key: listed.key, stored: listed, size: each.valueBytes ?? each.value.length });
      }
    }
    // Keys are missing only if the user has lost a permission meanwhile.
    while (measured.length <= last) measured.push({ ...(entries[measured.length] as Entry), size: 0 });
  }
  return measured;
}
