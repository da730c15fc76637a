/**
 * Reads the bbolt file of a running etcd, without its lock. etcd reuses the pages of a tree two commits later, and a
 * reused page may look valid. So a read counts only if the file has had no commit meanwhile.
 */
import { type BoltFile, openBolt } from "../bolt/reader.ts";
import { currentRevision } from "../convert/store.ts";
import type { Row } from "../pages/rows.ts";
import { metaKeys } from "../schema/meta.ts";
import { mainOfRow } from "../schema/revision.ts";
import type { KeyRows } from "./current-rows.ts";
import { IteratorCursor } from "./rewrite.ts";

/** Takes about a millisecond to read, whereas etcd commits every 100. */
const SLICE_BYTES = 2 ** 18;
const ATTEMPTS_MAX = 50;

export function lastCommitOf(file: string): bigint {
  using bolt = openBolt(file);
  return bolt.meta.transactionId;
}

export function betweenCommits<T>(file: string, read: (bolt: BoltFile) => T): T {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    using bolt = openBolt(file);
    const isUnchanged = (): boolean => lastCommitOf(file) === bolt.meta.transactionId;
    try {
      const result = read(bolt);
      if (isUnchanged()) return result;
    } catch (error) {
      if (isUnchanged()) throw error;
    }
  }
  throw new Error(`${file} changes too often to be read`);
}

/** Only a compaction changes the rows of earlier revisions. Throws while one is under way. */
function compactionOf(bolt: BoltFile): string {
  const scheduled = bolt.get("meta", metaKeys.scheduledCompactRevision)?.toString("hex") ?? "";
  const finished = bolt.get("meta", metaKeys.finishedCompactRevision)?.toString("hex") ?? "";
  if (scheduled !== finished) throw new Error(`${bolt.path} is being compacted`);
  return finished;
}

/** Returns copies of the next rows up to a revision, and the key of the row after them. */
function sliceOf(bolt: BoltFile, start: Uint8Array | undefined, revision: number): { rows: Row[]; next?: Uint8Array } {
  const rows: Row[] = [];
  let bytes = 0;
  for (const cursor = bolt.cursor("key", { start }); cursor.next() && mainOfRow(cursor) <= revision;) {
    const key = Buffer.from(cursor.key);
    if (bytes >= SLICE_BYTES) return { rows, next: key };
    rows.push([key, Buffer.from(cursor.value)]);
    bytes += key.length + cursor.value.length;
  }
  return { rows };
}

/** Returns the rows of `key` up to the present revision. Their cursor throws if a compaction overtakes it. */
export function runningRows(file: string): KeyRows & { readonly revision: number } {
  const { revision, compaction, sizeBytes } = betweenCommits(file, (bolt) => ({
    revision: currentRevision(bolt),
    compaction: compactionOf(bolt),
    sizeBytes: bolt.sizeBytes,
  }));
  function* rows(): Generator<Row> {
    let start: Uint8Array | undefined;
    do {
      const slice = betweenCommits(file, (bolt) => {
        if (compactionOf(bolt) !== compaction) throw new Error(`${file} has been compacted`);
        return sliceOf(bolt, start, revision);
      });
      yield* slice.rows;
      start = slice.next;
    } while (start);
  }
  return { revision, sizeBytes, bytesRead: 0, cursor: () => new IteratorCursor(rows()) };
}
