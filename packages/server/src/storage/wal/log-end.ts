/**
 * Follows the records of a log, to tell whether etcd would read discarded entries from it.
 *
 * Entries are discarded by a later entry with the same or a lower index, or by a snapshot that they do not lead up to.
 * etcd's `WAL.ReadAll` ignores both if their index is not above the snapshot from which it starts. So if no entry
 * follows that snapshot, etcd takes the discarded ones above it for the end of the log. But it reads only from the last
 * segment whose name has at most the snapshot's index.
 */
import type { WalSnapshot } from "./types.ts";

type Position = Pick<WalSnapshot, "index" | "term">;

/** Stands for the term of an entry that was not decoded. */
export const UNKNOWN_TERM = 0;

export class LogEnd {
  #lastIndex = 0;
  /** The first known entry of each term, in order. */
  #terms: Position[] = [];
  /** The index in the name of the current segment, and the highest index of its entries, discarded ones included. */
  #segment = { firstIndex: 0, highestIndex: 0 };
  readonly #segments = [this.#segment];

  /** The index of the last entry, or of a snapshot that has replaced the entries. */
  get lastIndex(): number {
    return this.#lastIndex;
  }

  addSegment(firstIndex: number): void {
    this.#segment = { firstIndex, highestIndex: 0 };
    this.#segments.push(this.#segment);
  }

  addEntry(index: number, term: number): void {
    if (index !== this.#lastIndex + 1) {
      this.#terms = index > this.#lastIndex ? [] : this.#terms.filter((first) => first.index < index);
    }
    if (this.#terms.at(-1)?.term !== term) this.#terms.push({ index, term });
    if (index > this.#segment.highestIndex) this.#segment.highestIndex = index;
    this.#lastIndex = index;
  }

  addSnapshot({ index, term }: Position): void {
    if (this.leadsUpTo({ index, term })) return;
    this.#terms = [{ index, term }];
    this.#lastIndex = index;
  }

  /** Returns the highest index of the discarded entries that etcd reads if it starts from this snapshot, if any. */
  lastDiscardedAfter(snapshot: Position): number | undefined {
    if (this.#lastIndex > snapshot.index && this.leadsUpTo(snapshot)) return undefined;
    const first = this.#segments.findLastIndex(({ firstIndex }) => firstIndex <= snapshot.index);
    const highest = Math.max(...this.#segments.slice(first).map(({ highestIndex }) => highestIndex));
    return highest > snapshot.index ? highest : undefined;
  }

  /** Returns false if the log lacks the snapshot's entry, so that the snapshot replaces all that is not committed. */
  leadsUpTo({ index, term }: Position): boolean {
    const termInLog = this.#terms.findLast((first) => first.index <= index)?.term ?? UNKNOWN_TERM;
    return this.#lastIndex >= index && (termInLog === UNKNOWN_TERM || termInLog === term);
  }
}
