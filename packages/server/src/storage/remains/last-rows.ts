/** Tells which of several logs has written the newest rows of a database. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { crc32c } from "../../lib/crc32c.ts";
import type { Job } from "../convert/job.ts";
import { isTombstoneKey, mainOfRevisionKey, readKeyValue } from "../schema/index.ts";
import { requestOf } from "../schema/requests.ts";
import { type Write, writesOf } from "../schema/writes.ts";
import type { LogRemains } from "./log.ts";
import { appliedOf } from "./tree-facts.ts";
import type { RowSink, Tree } from "./types.ts";

/** The newest row nearly always decides. The others are for clients that write the same values again and again. */
export const COMPARED_MAX = 1000;

interface PutRow {
  readonly revision: number;
  readonly keySum: number;
  /** Of its key and its value. */
  readonly sum: number;
}

interface LastPuts {
  readonly log: LogRemains;
  /** A put that keeps the value has the sum of its key alone. */
  readonly sums: ReadonlySet<number>;
  readonly entries: number;
}

/** Returns the last puts of a tree, the newest first, and the revision of its last row. */
async function lastRowsOf(tree: Tree, { signal }: Job): Promise<{ rows: PutRow[]; head: number }> {
  const rows: PutRow[] = [];
  let head = 0;
  const row: RowSink["row"] = (cursor) => {
    try {
      head = mainOfRevisionKey(cursor.key);
      const { key, value } = readKeyValue(cursor.value);
      if (isTombstoneKey(cursor.key) || key.length === 0) return;
      const keySum = crc32c(key);
      if (rows.push({ revision: head, keySum, sum: crc32c(value, keySum) }) > 2 * COMPARED_MAX)
        rows.splice(0, COMPARED_MAX);
    } catch {
      // A damaged row proves nothing about any log.
    }
  };
  for (const _ of tree.walk({ row, damage: () => {}, endLeaf: () => {} })) await nextTurn(undefined, { signal });
  return { rows: rows.reverse(), head };
}

export function writesAt(log: LogRemains, at: number): readonly Write[] {
  try {
    const request = requestOf(log.entryAt(at));
    return request ? writesOf(request) : [];
  } catch {
    return [];
  }
}

function lastPutsOf(log: LogRemains, lastIndex: number): LastPuts {
  const sums = new Set<number>();
  let entries = 0;
  for (let at = log.countUpTo(lastIndex) - 1; at >= 0 && entries < COMPARED_MAX; at--) {
    const puts = writesAt(log, at).flatMap(({ put }) => put ?? []);
    for (const { key, value, ignoreValue } of puts) sums.add(ignoreValue ? crc32c(key) : crc32c(value, crc32c(key)));
    if (puts.length > 0) entries++;
  }
  return { log, sums, entries };
}

/**
 * Goes back from the newest row, and drops each log that lacks a row which another log has. A log counts only for as
 * many revisions as it has entries with puts: the rows of a restored snapshot are in the old cluster's log alone.
 */
export async function keepLogsWithLastRows(logs: readonly LogRemains[], tree: Tree, job: Job): Promise<LogRemains[]> {
  const { rows, head } = await lastRowsOf(tree, job);
  const { index } = appliedOf(tree);
  let kept = logs.map((log) => lastPutsOf(log, index));
  for (const { revision, keySum, sum } of rows) {
    const has = ({ sums }: LastPuts): boolean => sums.has(sum) || sums.has(keySum);
    if (kept.some(has)) kept = kept.filter((each) => has(each) || revision <= head - each.entries);
    const reaching = kept.filter(({ log }) => log.lastIndex >= index);
    if (reaching.length === 1 && reaching.some(has)) break;
  }
  return kept.map(({ log }) => log);
}
