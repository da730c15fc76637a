/** Collects the entries of a log after a snapshot. */
import type { Entry } from "../../pb/raftpb.ts";

/**
 * Entries in memory that does not grow with the clients' requests. An entry without data stands for itself, and for all
 * entries up to the next one in the list. They have its term, and none of them was wanted.
 */
export interface SkimmedEntries {
  readonly entries: readonly Entry[];
  /** That of the snapshot if there is no entry. */
  readonly lastIndex: number;
}

/** Returns the entry at an index, which has no data unless it was wanted. */
export function skimmedEntryAt({ entries, lastIndex }: SkimmedEntries, index: number): Entry | undefined {
  const first = index <= lastIndex ? entries.findLast((entry) => entry.index <= index) : undefined;
  return first && { ...first, index };
}

export class EntryList implements SkimmedEntries {
  readonly entries: Entry[] = [];
  lastIndex: number;

  constructor(snapshotIndex: number) {
    this.lastIndex = snapshotIndex;
  }

  /** An entry of a later leader replaces the previous one at its index, and all entries after it. */
  #endAt(index: number): void {
    if (index <= this.lastIndex) this.entries.length = this.entries.findLastIndex((entry) => entry.index < index) + 1;
    this.lastIndex = index;
  }

  add(entry: Entry): void {
    this.#endAt(entry.index);
    this.entries.push(entry);
  }

  /** A log can have 100,000 health probes or logins. Node's pool keeps each in a fraction of the memory of an own buffer. */
  addCopy(entry: Entry): void {
    this.add({ ...entry, data: Buffer.from(entry.data ?? []) });
  }

  addUnwanted(entry: Entry): void {
    this.#endAt(entry.index);
    const last = this.entries.at(-1);
    const isCovered = last?.term === entry.term && last.data === undefined;
    if (!isCovered) this.entries.push({ ...entry, data: undefined });
  }
}
