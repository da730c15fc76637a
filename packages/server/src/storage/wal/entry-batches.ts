/** Reads the entries of a log in batches, for a copy that does not hold the log in memory. */
import { silentLogger } from "../../lib/log.ts";
import { Entry } from "../../pb/raftpb.ts";
import type { FileSystem } from "../file-system.ts";
import { type SkimmedEntries, skimmedEntryAt } from "./entry-list.ts";
import { listSegments, selectSegments } from "./names.ts";
import { decodeRecord, withSegments } from "./open.ts";
import { RecordReader } from "./reader.ts";
import { RecordType } from "./record-buffer.ts";
import { WalError } from "./types.ts";

/** The writer of a copy syncs each batch. */
const BATCH_BYTES = 4 * 1024 * 1024;
const BATCH_ENTRIES_MAX = 4096;

/**
 * Passes on the entries that `skimWal` has found, now with their data, which is valid until `use` resolves. Index and
 * term tell them from discarded entries.
 */
export async function readInBatches(
  { dir, files }: { readonly dir: string; readonly files: FileSystem },
  skimmed: SkimmedEntries,
  use: (entries: Entry[]) => Promise<void>,
): Promise<void> {
  const firstIndex = skimmed.entries[0]?.index;
  if (firstIndex === undefined) return;

  const names = selectSegments(await listSegments(files, dir, silentLogger), firstIndex - 1);
  await withSegments(files, dir, names, async (segments) => {
    const reader = new RecordReader(segments, { reusesMemory: true });
    const memory = Buffer.allocUnsafeSlow(BATCH_BYTES);
    let batch: Entry[] = [];
    let usedBytes = 0;

    for (let index = firstIndex; index <= skimmed.lastIndex;) {
      const next = reader.next();
      const record = next instanceof Promise ? await next : next;
      if (!record) throw new WalError("unexpectedEof", `wal: entry ${index} has disappeared from ${dir}`);
      const entry = record.type === RecordType.entry ? decodeRecord(Entry, record) : undefined;
      if (entry?.index !== index || entry.term !== skimmedEntryAt(skimmed, index)?.term) continue;
      index++;

      const { data } = entry;
      const end = usedBytes + (data?.length ?? 0);
      if (end > BATCH_BYTES || batch.length === BATCH_ENTRIES_MAX || index > skimmed.lastIndex) {
        await use([...batch, entry]);
        batch = [];
        usedBytes = 0;
      } else {
        if (data) memory.set(data, usedBytes);
        batch.push({ ...entry, data: data && memory.subarray(usedBytes, end) });
        usedBytes = end;
      }
    }
  });
}
