// Follows the number of keys through a history, to find the revision before a large loss.
import { type Repository, readChanges, type Span } from "@etcd-ts/backup";
import { readKeyValue } from "@etcd-ts/server/storage";

/** A revision with this share of the highest number still counts as before the loss. */
const NEARLY_ALL = 0.9;

/** Returns an upper bound for the number of keys at a revision. Reads no base snapshot. */
export async function keyCountMax(repository: Repository, span: Span, last: number): Promise<number | undefined> {
  const base = span.bases.findLast(({ revision }) => revision <= last);
  if (base?.keys === undefined) return undefined;
  // The keys were counted between the base's two revisions, so a deletion between those may be in the count already.
  let count = base.keys;
  const bounds = { from: base.earliestRevision + 1, to: last, sinceMs: 0, untilMs: Number.POSITIVE_INFINITY };
  for await (const changes of readChanges(repository, span, bounds)) {
    for (const { revision, events } of changes) {
      for (const { isDeletion, stored } of events)
        count += isDeletion ? -Number(revision > base.revision) : Number(readKeyValue(stored).version === 1);
    }
  }
  return count;
}

export class KeyCount {
  readonly #firstRevision: number;
  #revision = 0;
  #before = 0;
  #peak = 0;
  #full: { readonly revision: number; readonly count: number } | undefined;
  count = 0;

  /** @param firstRevision earlier ones cannot be restored */
  constructor(firstRevision: number) {
    this.#firstRevision = firstRevision;
  }

  /** Call it for each row, in order. */
  add(revision: number, difference: number): void {
    if (revision !== this.#revision) {
      if (revision > this.#firstRevision) this.#note(Math.max(this.#revision, this.#firstRevision));
      this.#before = this.count;
      this.#revision = revision;
    }
    this.count += difference;
  }

  #note(revision: number): void {
    const { count } = this;
    this.#peak = Math.max(this.#peak, count);
    const isFull = count === this.#peak || (count >= this.#before && count >= NEARLY_ALL * this.#peak);
    if (isFull) this.#full = { revision, count };
  }

  /** The last revision, before the newest, that had about the most keys and did not take any away. */
  get full(): { readonly revision: number; readonly count: number } | undefined {
    return this.#full;
  }
}
