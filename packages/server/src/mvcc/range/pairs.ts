/** Reads the pairs of an interval in one consistent state, in key order, a limited part at a time. */
import type { RangeRequest } from "@etcd-ts/client/wire";
import { assert } from "../../lib/assert.ts";
import { copyBytes, EMPTY_BYTES } from "../../lib/bytes.ts";
import {
  decodeLiveRow,
  encodeKeyValue,
  type LiveRow,
  REVISION_BYTES,
  type Revision,
  readKeyValue,
  readLiveRevision,
  writeRevisionKey,
} from "../../storage/index.ts";
import type { IndexReader } from "../index-reader.ts";
import { findAt, type PointInTime, readAt, walkLive } from "../key-index.ts";
import type { KeyRange } from "../key-range.ts";
import { COUNT_BLOCK_KEYS, READ_SLICE_BYTES } from "../limits.ts";
import type { Slices } from "../../lib/scheduling/slices.ts";
import type { Lookahead } from "./lookahead.ts";
import type { ReadView } from "./read-view.ts";

/** Limits of one slice. The pair that exceeds a limit is still read. */
export interface Bounds {
  readonly keysMax: number;
  readonly bytesMax: number;
}

export interface ListProgress {
  readonly keys: number;
  /** Key at which to continue; `undefined` if the end of the interval was reached. */
  readonly next: Uint8Array | undefined;
  /** Rows scanned for an older revision, including those of other revisions. */
  readonly rows?: number;
}

/** Receives stored KeyValues and copies them. */
interface PairSink {
  readonly byteLength: number;
  add(stored: Uint8Array): void;
}

const revisionRowKey = Buffer.alloc(REVISION_BYTES);

/** Returns the stored KeyValue of a put, valid until the next read. */
export function loadKeyValue(reader: IndexReader, { main, sub }: Revision): Uint8Array {
  writeRevisionKey(revisionRowKey, main, sub);
  const stored = reader.peek("key", revisionRowKey);
  assert(stored, () => `revision ${main}.${sub} is in the index but not in the key table`);
  return stored;
}

/** Returns the stored KeyValue of a key at a point in history, valid until the next read; `undefined` if missing. */
export function loadAt(reader: IndexReader, userKey: Uint8Array, at: PointInTime): Uint8Array | undefined {
  const revision = findAt(reader, userKey, at);
  return revision && loadKeyValue(reader, revision);
}

const liveRevision = { main: 0, sub: 0 };

function storedOf(reader: IndexReader, row: Uint8Array): Uint8Array {
  readLiveRevision(row, liveRevision);
  return loadKeyValue(reader, liveRevision);
}

/** Returns the current KeyValue of a key, valid until the next read; `undefined` if it does not exist. */
export function peekStored(reader: IndexReader, userKey: Uint8Array): Uint8Array | undefined {
  const row = reader.peek("live", userKey);
  return row && storedOf(reader, row);
}

/** Adds the current pairs of a range. */
export function listLive(reader: IndexReader, range: KeyRange, bounds: Bounds, sink: PairSink): ListProgress {
  const endBytes = sink.byteLength + bounds.bytesMax;
  let keys = 0;
  let next: Uint8Array | undefined;
  walkLive(reader, range, (userKey, row) => {
    if (keys === bounds.keysMax || sink.byteLength >= endBytes) {
      next = copyBytes(userKey);
      return false;
    }
    keys++;
    sink.add(storedOf(reader, row));
    return true;
  });
  return { keys, next };
}

/** A point in history, as one read sees it. */
export interface OldState extends PointInTime {
  readonly reader: IndexReader;
  readonly lookahead: Lookahead;
}

/** Visits the stored pairs of one slice. If `visit` returns false, `next` is that pair's key. */
function visitOld(
  state: OldState,
  range: KeyRange,
  bounds: Bounds,
  visit: (stored: Uint8Array, userKey: Uint8Array, revision: Revision) => boolean,
): ListProgress {
  const { reader, lookahead } = state;
  const { found, next, rows } = readAt(reader, range, state, lookahead.keysFor(bounds));

  let keys = 0;
  let bytes = 0;
  for (const { userKey, revision } of found) {
    if (keys === bounds.keysMax || bytes >= bounds.bytesMax) break;
    const stored = loadKeyValue(reader, revision);
    if (!visit(stored, userKey, revision)) break;
    keys++;
    bytes += stored.length;
  }
  lookahead.record({ keys, bytes });
  return { keys, next: found[keys]?.userKey ?? next, rows };
}

/** Adds the pairs of a range as of a point in history. */
export function listOld(state: OldState, range: KeyRange, bounds: Bounds, sink: PairSink): ListProgress {
  return visitOld(state, range, bounds, (stored) => {
    sink.add(stored);
    return true;
  });
}

/**
 * Visits the metadata of up to `keysMax` pairs in key order. If `visit` returns false, `next` is that pair's key.
 */
export function visitPairs(
  view: ReadView,
  range: KeyRange,
  keysMax: number,
  visit: (userKey: Uint8Array, row: LiveRow) => boolean,
): ListProgress {
  const { reader } = view;
  let keys = 0;
  if (view.isNewest) {
    let next: Uint8Array | undefined;
    walkLive(reader, range, (userKey, row) => {
      if (keys < keysMax && visit(userKey, decodeLiveRow(row))) {
        keys++;
        return true;
      }
      next = copyBytes(userKey);
      return false;
    });
    return { keys, next };
  }
  return visitOld(view, range, { keysMax, bytesMax: READ_SLICE_BYTES }, (stored, userKey, { main, sub }) => {
    const { createRevision, version, lease } = readKeyValue(stored);
    return visit(userKey, { main, sub, createRevision, version, lease });
  });
}

/** Encodes a KeyValue without its value. */
export function withoutValue(userKey: Uint8Array, row: LiveRow): Uint8Array {
  const { main, createRevision, version, lease } = row;
  return encodeKeyValue({ key: userKey, createRevision, modRevision: main, version, value: EMPTY_BYTES, lease });
}

export function isFiltered(request: RangeRequest): boolean {
  return (
    request.minModRevision !== 0 ||
    request.maxModRevision !== 0 ||
    request.minCreateRevision !== 0 ||
    request.maxCreateRevision !== 0
  );
}

export function passesFilter(request: RangeRequest, { main, createRevision }: LiveRow): boolean {
  return (
    (request.maxModRevision === 0 || main <= request.maxModRevision) &&
    (request.minModRevision === 0 || main >= request.minModRevision) &&
    (request.maxCreateRevision === 0 || createRevision <= request.maxCreateRevision) &&
    (request.minCreateRevision === 0 || createRevision >= request.minCreateRevision)
  );
}

/** Counts the keys of a range by scanning it. */
export function* countKeys(view: ReadView, range: KeyRange): Slices<number> {
  let count = 0;
  for (let start = range.start; ;) {
    // Try the block counts in every slice: after a start, they are ready long before this scan would end.
    const unchanged = view.countUnchanged({ ...range, start });
    count += unchanged.keys;
    if (!unchanged.next) return count;
    const { found, next } = readAt(view.reader, { ...range, start: unchanged.next }, view, COUNT_BLOCK_KEYS);
    count += found.length;
    if (!next) return count;
    start = next;
    yield;
  }
}
