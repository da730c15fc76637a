// Lists one level of keys: those directly under a prefix, and the folders that hold the others.
import { keyAndEnd } from "@etcd-ts/client";
import { Scan } from "./scan.ts";
import { type KeySource, keyAfter, type StoredKey } from "./source.ts";

/** A page has this many keys for each entry that the page before gave, within these bounds. */
const PAGE = { keysPerEntry: 16, keysMin: 32, keysMax: 10_000 };

export interface Entry {
  /** The whole key, or the prefix of the folder, which ends with the separator. */
  readonly key: Uint8Array;
  /** Undefined for a folder. Its value may be empty. */
  readonly stored?: StoredKey;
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

/** Yields the entries in byte order, in batches with their revision; at least one batch. */
export async function* levelBatches(
  source: KeySource,
  { prefix, separator, revision = 0, from, limit = PAGE.keysMax }: Omit<LevelOptions, "limit"> & { limit?: number },
): AsyncGenerator<Omit<Level, "next">> {
  const all = keyAndEnd(prefix, { prefix: true });
  const scan = new Scan(source, from && Buffer.compare(from, all.key) > 0 ? { ...all, key: from } : all, revision);
  let pageKeys = PAGE.keysMin;
  do {
    const kvs = await scan.next(pageKeys, true);
    const entries: Entry[] = [];
    for (const stored of kvs) {
      const { key } = stored;
      const at = Buffer.from(key.buffer, key.byteOffset, key.length).indexOf(separator, prefix.length);
      const entry = at < 0 ? { key, stored } : { key: key.subarray(0, at + separator.length) };
      const last = entries.at(-1);
      if (at < 0 || !last || Buffer.compare(last.key, entry.key) !== 0) entries.push(entry);
    }
    const last = entries.at(-1);
    if (last && !last.stored) scan.skip(last.key);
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

/** Returns, for each of a level's consecutive entries, the keys in the folder or the bytes of the value. */
export async function measure(source: KeySource, entries: readonly Entry[], revision: number): Promise<number[]> {
  const sizes: number[] = [];
  while (sizes.length < entries.length) {
    const { key, stored } = entries[sizes.length] as Entry;
    if (!stored) {
      sizes.push(await countKeys(source, key, revision));
      continue;
    }
    let last = sizes.length;
    while (entries[last + 1]?.stored) last++;
    const scan = new Scan(source, { key, rangeEnd: keyAfter((entries[last] as Entry).key) }, revision);
    for await (const kvs of scan.pages(false)) for (const { value } of kvs) sizes.push(value.length);
    // Keys are missing only if the user has lost a permission meanwhile.
    while (sizes.length <= last) sizes.push(0);
  }
  return sizes;
}
