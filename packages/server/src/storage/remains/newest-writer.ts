/** Tells which of several logs has written a database last, without relying on any tree. A torn copy may have none. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { crc32c } from "../../lib/crc32c.ts";
import type { Job } from "../convert/job.ts";
import { isTombstoneKey, mainOfRevisionKey, readKeyValue } from "../schema/index.ts";
import { COMPARED_MAX, writesAt } from "./last-rows.ts";
import type { LogRemains } from "./log.ts";
import { mayPrecede } from "./log-parts.ts";
import type { DatabaseRemains, RowSink, Tree } from "./types.ts";

const SLICE_ENTRIES = 4096;

interface Pages {
  readonly database: DatabaseRemains;
  /** Very few keys have no leaf of their own, so only a tree leads to them. */
  readonly tree: Tree | undefined;
}

/** The lowest and the highest revision of the rows that only one log has. */
interface OwnRows {
  readonly log: LogRemains;
  first: number;
  last: number;
  /** The highest revision of its rows, including those that other logs have too. */
  head: number;
  /** False if its own rows may all be older than the log: clients try to create their keys at every start. */
  hasWritten: boolean;
}

/** It has 53 bits, because millions of rows are compared with millions of entries. */
function digestOf({ key, value }: Readonly<Record<"key" | "value", Uint8Array>>): number {
  const keySum = crc32c(key);
  return crc32c(value, keySum) * 2 ** 21 + (keySum >>> 11);
}

/** Returns the digests of all puts, each with whether it also occurs outside a transaction. */
async function putsOf(log: LogRemains, { signal }: Job): Promise<Map<number, boolean>> {
  const digests = new Map<number, boolean>();
  for (let at = 0; at < log.count; at++) {
    if (at % SLICE_ENTRIES === 0) await nextTurn(undefined, { signal });
    for (const { put, branch } of writesAt(log, at)) {
      if (!put || put.ignoreValue) continue;
      const digest = digestOf(put);
      if (!digests.get(digest)) digests.set(digest, branch === undefined);
    }
  }
  return digests;
}

/** Reads all leaves, whether they are free or not. */
async function findOwnRows(logs: readonly LogRemains[], { database, tree }: Pages, job: Job): Promise<OwnRows[]> {
  const found: (OwnRows & { readonly puts: ReadonlyMap<number, boolean> })[] = [];
  for (const log of logs)
    found.push({
      log,
      puts: await putsOf(log, job),
      first: Number.POSITIVE_INFINITY,
      last: 0,
      head: 0,
      hasWritten: false,
    });

  const row: RowSink["row"] = (cursor) => {
    try {
      const revision = mainOfRevisionKey(cursor.key);
      const stored = readKeyValue(cursor.value);
      if (isTombstoneKey(cursor.key) || stored.modRevision !== revision) return;
      const digest = digestOf(stored);
      const writers = found.filter(({ puts }) => puts.has(digest));
      for (const each of writers) each.head = Math.max(each.head, revision);
      const [writer, rival] = writers;
      if (!writer || rival) return;
      writer.first = Math.min(writer.first, revision);
      writer.last = Math.max(writer.last, revision);
      if (stored.version > 1 || writer.puts.get(digest)) writer.hasWritten = true;
    } catch {
      // A damaged row proves nothing about any log.
    }
  };
  const sink = { row, damage: () => {}, endLeaf: () => {} };
  function* steps(): Generator<void> {
    yield* database.scan(sink, tree ? yield* tree.walk(sink) : new Set());
  }
  for (const _ of steps()) await nextTurn(undefined, { signal: job.signal });
  return found;
}

function isEarlier(other: OwnRows, newest: OwnRows): boolean {
  const mayBeSameLog = mayPrecede(other.log.files, newest.log.files);
  // A restored database has the rows of the old cluster's log. So a log that begins with a restore may be the later
  // one, unless it has rows of its own, and all of them come first.
  if (other.log.isRestored)
    return mayBeSameLog && other.hasWritten && other.last < newest.first && other.head < newest.last;
  // A member that joins the restored cluster gets those rows too.
  const hasJoined = other.log.files[0]?.sequence === 0 && !other.log.isFromEmpty;
  if (hasJoined && !mayBeSameLog) return false;

  // If both have the newest rows, a log of the same member may lack the older ones only because it begins later.
  const mayBeginLater = other.log.memberId === newest.log.memberId && !mayBeSameLog;
  return (mayBeginLater && !newest.log.isRestored ? other.head : other.last) < newest.last;
}

/** Returns undefined unless the rows leave no doubt. */
export async function findNewestWriter(
  logs: readonly LogRemains[],
  pages: Pages,
  job: Job,
): Promise<LogRemains | undefined> {
  const found = await findOwnRows(logs, pages, job);
  const head = Math.max(...found.map((each) => each.head));
  const [newest, ...others] = found.sort((a, b) => b.last - a.last);
  if (!newest || newest.last <= Math.max(0, head - COMPARED_MAX)) return undefined;
  return others.every((other) => isEarlier(other, newest)) ? newest.log : undefined;
}
