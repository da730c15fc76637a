/** Sizes of entries, as counted by raft's limits. */
import { entrySize } from "../pb/entry-writer.ts";
import type { Entry } from "../pb/raftpb.ts";

export function entriesSize(entries: readonly Entry[]): number {
  let size = 0;
  for (const entry of entries) size += entrySize(entry);
  return size;
}

/** Returns the size of the payloads alone. An empty entry, such as the first one of a new leader, counts as 0. */
export function payloadsSize(entries: readonly Entry[]): number {
  let size = 0;
  for (const entry of entries) if (entry.data !== undefined) size += entry.data.length;
  return size;
}

/**
 * Returns the end of the longest run that starts at `from` and whose encoded size is at most `bytesMax`. It contains at
 * least one entry, if there is any.
 */
export function limitSize(entries: readonly Entry[], from: number, to: number, bytesMax: number): number {
  if (bytesMax === Number.POSITIVE_INFINITY || from >= to) return to;
  let size = entrySize(entries[from] as Entry);
  for (let i = from + 1; i < to; i++) {
    size += entrySize(entries[i] as Entry);
    if (size > bytesMax) return i;
  }
  return to;
}
