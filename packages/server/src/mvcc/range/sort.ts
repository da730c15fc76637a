/**
 * Sorted ranges. Collects the metadata of all pairs that pass the filter, sorts and limits them, and then reads the
 * pairs within the limit. With a limit, it keeps up to about limit + max(limit, SORT_SLICE) candidates.
 */
import { type RangeRequest, SortOrder, SortTarget } from "@etcd-ts/client/wire";
import { compareBytes, copyBytes, EMPTY_BYTES } from "../../lib/bytes.ts";
import { oneSlice, type Slices } from "../../lib/scheduling/slices.ts";
import { SORT_SLICE, sortInSlices, weightOfBytes } from "../../lib/sort.ts";
import { VarintCursor } from "../../pb/varint.ts";
import { encodeKeyValue, type LiveRow, type Revision, readKeyValue } from "../../storage/index.ts";
import type { KeyRange } from "../key-range.ts";
import { READ_SLICE_BYTES, SORTED_LISTING_BYTES_MAX } from "../limits.ts";
import { listBlocks } from "./blocks.ts";
import { PairBody, writePairFrame } from "./body.ts";
import type { ReadView } from "./read-view.ts";
import { type Bounds, isFiltered, loadKeyValue, passesFilter, visitPairs } from "./pairs.ts";
import type { Memory, PartBounds, Selection } from "./read.ts";

/** Memory of a candidate, without its value. */
const CANDIDATE_BYTES = 80;

/** Pair with its revision and its sort key. */
interface Candidate extends Revision {
  readonly rank: number;
  readonly value: Uint8Array;
}

const weightOf = ({ value }: Candidate): number => weightOfBytes(value);

type Ranked = Pick<Candidate, "rank" | "value">;

function comparatorOf({ sortOrder }: RangeRequest): (a: Ranked, b: Ranked) => number {
  const direction = sortOrder === SortOrder.Descend ? -1 : 1;
  return (a, b) => direction * (a.rank - b.rank || compareBytes(a.value, b.value));
}

/**
 * Sorts a range whose pairs are all returned, and which one slice of a listing yields. A listing takes the pairs from
 * cached blocks, whereas {@link sortPairs} looks up each of them twice. Returns undefined for other ranges.
 */
export function sortListing(
  view: ReadView,
  range: KeyRange,
  request: RangeRequest,
  bounds: PartBounds,
): { readonly encoded: Uint8Array; readonly count: number } | undefined {
  if (request.limit > 0 || request.keysOnly || isFiltered(request)) return undefined;
  const count = view.count(range) ?? Number.POSITIVE_INFINITY;
  const blocks = count <= bounds.firstKeysMax && !range.isSingle ? view.blocks(count) : undefined;
  if (!blocks) return undefined;

  const body = new PairBody();
  const read = { keysMax: bounds.firstKeysMax, bytesMax: bounds.bytesMax };
  const addedBytesMax = Math.min(bounds.addedBytesMax, SORTED_LISTING_BYTES_MAX);
  const { keys } = listBlocks(blocks, range, { keysMax: count, isCounted: true, read, addedBytesMax }, body);
  if (keys < count) return undefined;

  const pairs: (Ranked & { readonly stored: Uint8Array })[] = [];
  for (const piece of body.take()) {
    for (const cursor = new VarintCursor(piece); !cursor.isAtEnd;) {
      cursor.next(); // the tag
      const stored = cursor.nextBytes();
      const { modRevision, createRevision, version, value } = readKeyValue(stored);
      const rank = rankOf(request.sortTarget, { main: modRevision, createRevision, version }, pairs.length);
      pairs.push({ rank, value: request.sortTarget === SortTarget.Value ? value : EMPTY_BYTES, stored });
    }
  }

  const encoded = Buffer.allocUnsafe(body.byteLength);
  let at = 0;
  for (const { stored } of pairs.sort(comparatorOf(request))) {
    at = writePairFrame(encoded, at, stored.length);
    encoded.set(stored, at);
    at += stored.length;
  }
  return { encoded, count };
}

export function* sortPairs(
  view: ReadView,
  range: KeyRange,
  request: RangeRequest,
  memory: Memory,
  bounds: PartBounds,
): Slices<Selection> {
  const limit = request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
  const isByValue = request.sortTarget === SortTarget.Value;
  const compare = comparatorOf(request);

  let kept: Candidate[] = [];
  /** Sorting cost of the candidates left by the last sort (`sortedWeight`), and of all candidates (`weight`). */
  let sortedWeight = 0;
  let weight = 0;
  let seen = 0;
  let passed = 0;
  let next: Uint8Array | undefined = range.start;
  while (next) {
    let sliceBytes = 0;
    const keysMax = seen === 0 ? bounds.firstKeysMax : bounds.keysMax;
    const slice = visitPairs(view, { ...range, start: next }, keysMax, (_userKey, row) => {
      if (sliceBytes >= READ_SLICE_BYTES) return false;
      if (!passesFilter(request, row)) return true;
      const value = isByValue ? copyBytes(readKeyValue(loadKeyValue(view.reader, row)).value) : EMPTY_BYTES;
      const candidate = { main: row.main, sub: row.sub, rank: rankOf(request.sortTarget, row, passed++), value };
      kept.push(candidate);
      weight += weightOf(candidate);
      sliceBytes += value.length + CANDIDATE_BYTES;
      return true;
    });
    memory.takeMemory(sliceBytes);
    seen += slice.keys;
    next = slice.next;
    if (kept.length > limit && weight - sortedWeight > Math.max(SORT_SLICE, sortedWeight)) {
      const cut = (yield* sortInSlices(kept, compare, weightOf)).splice(0, limit);
      const bytes = (all: readonly Candidate[]): number =>
        all.reduce((sum, { value }) => sum + value.length + CANDIDATE_BYTES, 0);
      memory.takeMemory(bytes(cut) - bytes(kept));
      kept = cut;
      weight = kept.reduce((sum, one) => sum + weightOf(one), 0);
      sortedWeight = weight;
    }
    view.count(range);
    if (next) yield;
  }
  kept = yield* sortInSlices(kept, compare, weightOf);
  if (kept.length > limit) kept.length = limit;
  const result = { more: passed > limit, count: seen };
  return {
    addTo: (body, partBounds) => addSorted(view, kept, request.keysOnly, body, partBounds),
    result: () => oneSlice(() => result),
  };
}

function rankOf(target: number, row: Pick<LiveRow, "main" | "createRevision" | "version">, position: number): number {
  switch (target) {
    case SortTarget.Key:
      return position;
    case SortTarget.Version:
      return row.version;
    case SortTarget.Create:
      return row.createRevision;
    case SortTarget.Mod:
      return row.main;
    default:
      // Sort by value. An unknown target leaves the pairs in key order; only a log entry written by another server
      // can have one.
      return 0;
  }
}

function* addSorted(
  view: ReadView,
  pairs: readonly Candidate[],
  keysOnly: boolean,
  body: PairBody,
  { keysMax, bytesMax }: Bounds,
): Slices<void> {
  let keys = 0;
  let bytes = 0;
  for (const pair of pairs) {
    if (keys >= keysMax || bytes >= bytesMax) {
      yield;
      view.check();
      keys = 0;
      bytes = 0;
    }
    const stored = loadKeyValue(view.reader, pair);
    keys++;
    bytes += stored.length;
    body.add(keysOnly ? encodeKeyValue({ ...readKeyValue(stored), value: EMPTY_BYTES }) : stored);
  }
}
