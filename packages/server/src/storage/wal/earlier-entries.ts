/** Reads the entries that a log still has before the snapshot at which it was opened. */
import { silentLogger } from "../../lib/log.ts";
import { Entry } from "../../pb/raftpb.ts";
import { Snapshot } from "../../pb/walpb.ts";
import { systemFiles } from "../file-system.ts";
import { listSegments } from "./names.ts";
import { decodeRecord, type WalStart, withSegments } from "./open.ts";
import { RecordReader } from "./reader.ts";
import { RecordType } from "./record-buffer.ts";

/** Bounds the memory; as many as a member keeps by default. */
const SEGMENTS_MAX = 5;

/** Consecutive entries, and the position just before them. */
export interface EntryRun {
  readonly base: WalStart;
  readonly entries: Entry[];
}

/**
 * Returns the longest run of entries that ends at `end`, a committed position. The log may be written meanwhile. The run
 * never has entry 1: an empty member that got it would lack the data of a cluster that was restored from a snapshot.
 */
export async function readEntriesUpTo(dir: string, end: WalStart): Promise<EntryRun> {
  const all = await listSegments(systemFiles, dir, silentLogger);
  const first = all.findLastIndex(({ firstIndex }) => firstIndex <= end.index) + 1 - SEGMENTS_MAX;
  return withSegments(systemFiles, dir, all.slice(Math.max(0, first)), async (segments) => {
    const reader = new RecordReader(segments);
    let run: EntryRun | undefined;
    const holds = ({ index, term }: WalStart): boolean =>
      run !== undefined &&
      (index === run.base.index ? run.base : run.entries[index - run.base.index - 1])?.term === term;
    while (!run || !holds(end)) {
      const record = await reader.next();
      if (record === undefined) return { base: end, entries: [] };
      if (record.type === RecordType.entry) {
        const entry = decodeRecord(Entry, record);
        const at = run ? entry.index - run.base.index - 1 : -1;
        if (run && at >= 0 && at <= run.entries.length) run.entries.splice(at, Number.POSITIVE_INFINITY, entry);
        else run = { base: entry, entries: [] };
      } else if (record.type === RecordType.snapshot) {
        // A snapshot from the leader replaces entries that do not lead up to it.
        const snapshot = decodeRecord(Snapshot, record);
        if (snapshot.index >= (run?.base.index ?? 1) && !holds(snapshot)) run = { base: snapshot, entries: [] };
      }
    }
    run.entries.length = end.index - run.base.index;
    return run;
  });
}
