/**
 * Reads all rows again and again, slowly, so that damage is found in rows that no client reads. Each slice is a scan
 * of its own: a read transaction that lasted for a pass would keep LMDB from reusing pages.
 */
import type { Clock } from "../../lib/clock.ts";
import { DamageError } from "../../lib/damage.ts";
import { type BackendReader, TABLES } from "./types.ts";

const SLICE_INTERVAL_MS = 1_000;
const SLICE_ROWS_MAX = 500;
const SLICE_BYTES_MAX = 256 * 1024;
const PASS_PAUSE_MS = 10_000;

/** Yields after each slice. */
function* pass(reader: BackendReader): Generator<void> {
  let [rows, bytes] = [0, 0];
  for (const table of TABLES) {
    for (let start: Uint8Array | undefined; ;) {
      let next: Uint8Array | undefined;
      reader.scan(table, { start, withDeleted: true }, (key, value) => {
        if (rows++ >= SLICE_ROWS_MAX || bytes >= SLICE_BYTES_MAX) next = key;
        bytes += key.length + value.length;
        return next === undefined;
      });
      if (!next) break;
      start = next;
      [rows, bytes] = [0, 0];
      yield;
    }
  }
}

/** Runs until `stop` is aborted, or a row is damaged; the backend itself reports the damage. */
export async function scrub(reader: BackendReader, clock: Clock, stop: AbortSignal, passed: () => void): Promise<void> {
  try {
    for (;;) {
      await clock.sleep(PASS_PAUSE_MS, stop);
      for (const _slice of pass(reader)) await clock.sleep(SLICE_INTERVAL_MS, stop);
      passed();
    }
  } catch (error) {
    if (!stop.aborted && !(error instanceof DamageError)) throw error;
  }
}
