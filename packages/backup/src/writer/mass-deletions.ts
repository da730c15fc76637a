// Notices when many keys vanish within a minute. Keys that come and go do not count: each new key makes up for a deleted
// one, and keys with a lease are left out.
import { fromBytes } from "@etcd-ts/cli";
import { type Event, EventType } from "@etcd-ts/client/wire";

const WINDOW_MS = 60_000;
/** This share of all keys is a mass deletion, within these bounds. */
const THRESHOLD = { share: 0.05, keysMin: 20, keysMax: 500 };
/** The leases of further keys, and of those from before the watch began, are found by samples. */
const LEASED_KEYS_MAX = 50_000;
const SAMPLES = 8;

export interface MassDeletion {
  /** The keys so far; the deletion may go on. */
  readonly keys: number;
  readonly revision: number;
  readonly timeMs: number;
}

export interface MassDeletionOptions {
  /** Returns whether an application deletes such keys in large numbers as part of its work. */
  isRoutine(key: Uint8Array, value: Uint8Array): boolean;
  /** Returns whether a key had a lease at a revision; false if that cannot be told. */
  hadLease(key: Uint8Array, revision: number): Promise<boolean>;
}

/** The deletions of one revision. */
interface Loss {
  readonly revision: number;
  readonly timeMs: number;
  readonly earliestMs: number;
  readonly sample: Uint8Array;
  keys: number;
}

export class MassDeletions {
  readonly #options: MassDeletionOptions;
  readonly #leased = new Set<string>();
  /** The revisions of the last minute whose deletions no new key has made up for, oldest first. */
  #lost: Loss[] = [];
  #lostKeys = 0;
  /** The largest deletion of an outage. Nothing tells whether two of those were in one minute, so each counts alone. */
  #untimed: Loss | undefined;
  /** Deletions up to this time belong to the one that was last reported. */
  #reportedUntilMs = 0;

  constructor(options: MassDeletionOptions) {
    this.#options = options;
  }

  /**
   * @param events those of one revision
   * @param earliestMs the revision was made between this time and `timeMs`
   */
  add(events: readonly Event[], timeMs: number, earliestMs: number = timeMs): void {
    const deleted: Uint8Array[] = [];
    for (const { type, kv } of events) {
      if (!kv || this.#options.isRoutine(kv.key, kv.value)) continue;
      const wasLeased = this.#leased.size > 0 && this.#leased.delete(fromBytes(kv.key));
      if (type === EventType.Delete) {
        if (!wasLeased) deleted.push(kv.key);
      } else if (kv.lease !== 0n) {
        if (this.#leased.size < LEASED_KEYS_MAX) this.#leased.add(fromBytes(kv.key));
      } else if (kv.version === 1) this.#forget(1);
    }
    const sample = deleted[deleted.length >> 1];
    if (!sample) return;
    if (timeMs <= this.#reportedUntilMs) {
      // A deletion that goes on is reported once. Single keys afterwards do not prolong it.
      if (deleted.length > 1) this.#reportedUntilMs = timeMs + WINDOW_MS;
      return;
    }
    const revision = events[0]?.kv?.modRevision ?? 0;
    const loss = { revision, timeMs, earliestMs, sample: Uint8Array.from(sample), keys: deleted.length };
    if (earliestMs < timeMs - WINDOW_MS) {
      if (loss.keys > (this.#untimed?.keys ?? 0)) this.#untimed = loss;
      return;
    }
    while (this.#lost[0] && this.#lost[0].earliestMs < timeMs - WINDOW_MS) this.#forget(this.#lost[0].keys);
    this.#lost.push(loss);
    this.#lostKeys += deleted.length;
  }

  /** @param count at most that of the oldest revision */
  #forget(count: number): void {
    const [oldest] = this.#lost;
    if (!oldest) return;
    oldest.keys -= count;
    this.#lostKeys -= count;
    if (oldest.keys === 0) this.#lost.shift();
  }

  /** Returns a mass deletion once. @param allKeys the number of keys in the cluster */
  async take(allKeys: number): Promise<MassDeletion | undefined> {
    const untimed = this.#untimed;
    this.#untimed = undefined;
    const [lost, keys] =
      untimed && untimed.keys > this.#lostKeys ? [[untimed], untimed.keys] : [this.#lost, this.#lostKeys];
    const threshold = Math.min(THRESHOLD.keysMax, Math.max(THRESHOLD.keysMin, THRESHOLD.share * allKeys));
    if (!lost[0] || keys < threshold) return undefined;
    [this.#lost, this.#lostKeys] = [[], 0];
    const largest = lost.toSorted((a, b) => b.keys - a.keys).slice(0, SAMPLES);
    const leases = await Promise.all(
      largest.map(({ sample, revision }) => this.#options.hadLease(sample, revision - 1)),
    );
    const balance = largest.reduce((sum, each, at) => sum + (leases[at] ? -each.keys : each.keys), 0);
    if (balance <= 0) return undefined;
    this.#reportedUntilMs = (lost.at(-1)?.timeMs ?? 0) + WINDOW_MS;
    return { keys, revision: lost[0].revision, timeMs: lost[0].timeMs };
  }
}
