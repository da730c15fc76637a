// Reads the versions of a key, newest first, in few round trips. A version names only the revision of the one before it,
// so one chain of reads takes a round trip for each. Reads at guessed revisions start further chains, which run at once.
import { type KeySource, onlyKey, type StoredKey } from "./source.ts";

const READS_AT_ONCE_MAX = 16;
/** How far the reads may be ahead of the caller. The bytes keep a slow link from delaying the read that is awaited. */
const AHEAD = { versions: 64, bytes: 256 * 1024 };
/** The distance between two guesses, in typical gaps between versions. Closer ones would often find the same version. */
const GUESS_GAPS = 4;
const GAPS_KEPT = 5;
/** Guesses that may find nothing new: at first, and for each version that the caller has taken. */
const MISSES = { first: 4, perVersion: 0.25 };

export class EarlierVersions {
  readonly #source: KeySource;
  /** By version; all are older than the one that the caller has. */
  readonly #ahead = new Map<number, StoredKey>();
  #gaps: readonly number[] = [];
  #missesLeft = MISSES.first;

  constructor(source: KeySource) {
    this.#source = source;
  }

  /**
   * Returns the version before one that is not the first. @throws CompactedError
   * @param expected the number of versions that the caller may still take
   */
  async before(newer: StoredKey, expected: number): Promise<StoredKey | undefined> {
    const version = newer.version - 1;
    const found = this.#ahead.get(version) ?? (await this.#readRound(newer, expected));
    this.#ahead.delete(version);
    this.#missesLeft += MISSES.perVersion;
    if (found) this.#gaps = [...this.#gaps, newer.modRevision - found.modRevision].slice(-GAPS_KEPT);
    return found;
  }

  async #readRound(newer: StoredKey, expected: number): Promise<StoredKey | undefined> {
    const read = async (revision: number): Promise<StoredKey | undefined> =>
      (await this.#source.read({ ...onlyKey(newer.key), revision, limit: 1, keysOnly: false })).kvs[0];
    const awaited = read(newer.modRevision - 1);
    // An error matters only once the caller has come to that revision, which is then read again.
    const others = this.#furtherRevisions(newer, expected).map((revision) => read(revision).catch(() => undefined));
    await Promise.allSettled([awaited, ...others]);

    for (const stored of await Promise.all(others)) {
      if (stored && stored.version < newer.version - 1 && !this.#ahead.has(stored.version))
        this.#ahead.set(stored.version, stored);
      else this.#missesLeft--;
    }
    return await awaited;
  }

  /** Returns the next revision of each chain, and guesses for new chains. */
  #furtherRevisions(newer: StoredKey, expected: number): number[] {
    const count = Math.min(expected, AHEAD.versions, Math.floor(AHEAD.bytes / (newer.value.length + 1)));
    const lowest = Math.max(1, newer.version - count);
    const near = [...this.#ahead.values()]
      .filter(({ version }) => version >= lowest)
      .sort((a, b) => b.version - a.version);
    const chains = near.filter(({ version }) => version > lowest && !this.#ahead.has(version - 1));
    const revisions = this.#missesLeft < 0 ? [] : chains.map(({ modRevision }) => modRevision - 1);

    const gap = this.#gaps.toSorted((a, b) => a - b)[this.#gaps.length >> 1];
    const oldest = near.at(-1) ?? newer;
    const guesses = Math.min(this.#missesLeft, (oldest.version - lowest) / GUESS_GAPS);
    for (let i = 1; gap !== undefined && i <= guesses; i++) revisions.push(oldest.modRevision - i * GUESS_GAPS * gap);
    return revisions.filter((revision) => revision >= newer.createRevision).slice(0, READS_AT_ONCE_MAX - 1);
  }
}
