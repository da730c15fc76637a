// Chooses the next page of a scan by the bytes of the page before. etcd limits a response by keys, not by bytes, and
// nothing tells the size of a value before it is read.
//
// The values of one folder, such as /registry/events/, usually have like sizes, and those of the next one may be a
// thousand times larger. So a page ends with its folder, and the next folder begins with a small page.
import { prefixRangeEnd } from "./bytes.ts";

/** The size of a page whose values are unknown. */
export const FIRST_PAGE_KEYS = 64;
/** etcd counts the rest of the range for each page, so smaller pages would cost it more than they spare it. */
const PAGE = { bytes: 16e6, growthMax: 100, keysMax: 100_000 };
/** Before 3.7, etcd loads the values of a page even if it returns only keys. */
const LISTED_KEYS_MAX = 16_384;
/** A folder costs two requests. Pages cross folders after this many, or after so many of like values in a row. */
const FOLDERS = { max: 32, alikeMax: 8 };
const SLASH = 0x2f;

export interface Pair {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

const meanBytes = (kvs: readonly Pair[]): number =>
  kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0) / kvs.length;

/** Returns the number of keys for the page after one that was not empty. */
export const keysAfter = (kvs: readonly Pair[]): number =>
  Math.min(Math.ceil(PAGE.bytes / meanBytes(kvs)), PAGE.growthMax * kvs.length, PAGE.keysMax);

/** Returns the first two levels of a key, or as many as it has. */
function folderOf(key: Uint8Array): Uint8Array {
  const first = key.indexOf(SLASH, 1) + 1;
  return key.subarray(0, first && Math.max(key.indexOf(SLASH, first) + 1, first));
}

export class PageSize {
  /** The limit of the next page. */
  keys = FIRST_PAGE_KEYS;
  /** Where the next page ends at the latest. */
  end: Uint8Array | undefined;
  #keysMax: number;
  #folders = 0;
  #alike = 0;
  #meanBytes = 0;

  constructor(keysOnly: boolean) {
    this.#keysMax = keysOnly ? LISTED_KEYS_MAX : PAGE.keysMax;
    // Names tell nothing about values.
    if (keysOnly) this.#folders = FOLDERS.max;
  }

  /** Takes a page after which its span has more keys. */
  notePage(kvs: readonly Pair[]): void {
    let sample = kvs;
    if (!this.end && this.#mindsFolders(meanBytes(kvs))) {
      const folder = folderOf((kvs.at(-1) as Pair).key);
      sample = kvs.filter(({ key }) => Buffer.compare(key, folder) >= 0);
      // A page of several folders tells too little about the last one.
      if (2 * sample.length < kvs.length) return;
      if (folder.length > 0) this.end = prefixRangeEnd(folder);
    }
    this.keys = Math.min(keysAfter(sample), this.#keysMax);
  }

  noteEndOfFolder(): void {
    this.keys = FIRST_PAGE_KEYS;
    this.end = undefined;
  }

  /** Makes the pages smaller after one that may have failed for its size. Returns false if that one was small. */
  shrink(): boolean {
    if (this.keys <= FIRST_PAGE_KEYS) return false;
    this.#keysMax = Math.max(this.keys >> 3, FIRST_PAGE_KEYS);
    this.keys = FIRST_PAGE_KEYS;
    return true;
  }

  #mindsFolders(mean: number): boolean {
    if (this.#folders++ >= FOLDERS.max || this.#alike >= FOLDERS.alikeMax) return false;
    this.#alike = mean < 2 * this.#meanBytes && this.#meanBytes < 2 * mean ? this.#alike + 1 : 1;
    this.#meanBytes = mean;
    return true;
  }
}
