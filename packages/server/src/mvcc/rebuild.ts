/**
 * Rebuilds the index from the `key` table, if it is missing (a converted or restored file) or does not match. Runs in
 * slices, each in its own write. The marker is written last, so after a crash the rebuild starts again.
 */
import { copyBytes } from "../lib/bytes.ts";
import type { Logger } from "../lib/log.ts";
import { yieldToEventLoop } from "../lib/wait.ts";
import {
  type Backend,
  type BackendReader,
  decodeLiveRow,
  hasIndexMarker,
  INDEX_MARKER_KEY,
  indexKeyRow,
  isLongKey,
  isTombstoneKey,
  keyOfKeyValue,
  longKeyRow,
  mainOfRevisionKey,
  pastKey,
  subOfRevisionKey,
  writeIndexMarker,
} from "../storage/index.ts";
import { keyAfter } from "./key-range.ts";
import { SCAN_SLICE_BYTES, SCAN_SLICE_ROWS } from "./limits.ts";

/** Returns whether the index is complete and contains the newest row. Takes constant time. */
export function isIndexUsable(reader: BackendReader): boolean {
  if (!hasIndexMarker(reader)) return false;
  const newest = reader.first("key", { reverse: true });
  if (!newest) return !reader.first("live", {});
  const userKey = keyOfKeyValue(newest.value);
  if (userKey.length === 0) return true;
  if (isLongKey(userKey)) return reader.has("past", longKeyRow(newest.key));
  const main = mainOfRevisionKey(newest.key);
  const sub = subOfRevisionKey(newest.key);
  if (isTombstoneKey(newest.key)) return reader.has("past", pastKey(userKey, main, sub));
  const row = reader.peek("live", userKey);
  if (!row) return false;
  const live = decodeLiveRow(row);
  return live.main === main && live.sub === sub;
}

async function clear(backend: Backend, table: "live" | "past" | "leased"): Promise<void> {
  // Continue after the last key: a scan from the beginning would pass all buffered deletions again.
  for (let start: Uint8Array | undefined; ;) {
    const keys: Uint8Array[] = [];
    backend.scan(table, { start, limit: SCAN_SLICE_ROWS, keysOnly: true }, (key) => {
      keys.push(copyBytes(key));
    });
    const last = keys.at(-1);
    if (!last) return;
    start = keyAfter(last);
    backend.write((tx) => {
      for (const key of keys) tx.delete(table, key);
    });
    await yieldToEventLoop();
    await backend.pressure();
  }
}

export async function rebuildIndex(backend: Backend, logger: Logger): Promise<void> {
  const isNew = !backend.first("key", {});
  if (!isNew) logger.info("rebuilding the key index");
  backend.write((tx) => tx.delete("past", INDEX_MARKER_KEY));
  for (const table of ["live", "past", "leased"] as const) await clear(backend, table);
  let start: Uint8Array | undefined;
  let rows = 0;
  for (;;) {
    const slice: { key: Uint8Array; value: Uint8Array }[] = [];
    let bytes = 0;
    backend.scan("key", { start, limit: SCAN_SLICE_ROWS }, (key, value) => {
      slice.push({ key, value });
      bytes += value.length;
      return bytes < SCAN_SLICE_BYTES;
    });
    const last = slice.at(-1);
    if (!last) break;
    rows += slice.length;
    backend.write((tx) => {
      for (const { key, value } of slice) indexKeyRow(tx, key, value);
    });
    start = keyAfter(last.key);
    await yieldToEventLoop();
    await backend.pressure();
  }
  backend.write(writeIndexMarker);
  if (!isNew) logger.info("rebuilt the key index", { rows });
}
