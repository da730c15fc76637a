/**
 * Relates revisions to log entries. No file records this. But a row whose key and value are in just one entry was
 * written by that entry, and between two such matches each entry makes at most one revision.
 */
import { countUpTo } from "../lib/sort.ts";
import type { Requests } from "./requests.ts";
import type { Rows } from "./rows.ts";

/** The entry at `index` has made `revision`, which has a put with `digest`. */
export interface Match {
  readonly index: number;
  readonly revision: number;
  readonly digest: number;
}

/** Inclusive bounds; empty if `from` is above `to`. */
export interface Span {
  readonly from: number;
  readonly to: number;
}

/** The state before the first entry of a log that begins with an empty database. */
const EMPTY: Match = { index: 0, revision: 1, digest: -1 };

/** Returns the longest subsequence with ascending indexes. An old row can equal a later put that was refused. */
function longestAscending(matches: readonly Match[]): Match[] {
  const lastIndexes: number[] = [];
  const lasts: number[] = [];
  const previous = new Int32Array(matches.length);
  for (const [i, { index }] of matches.entries()) {
    const length = countUpTo(lastIndexes, index - 1);
    previous[i] = lasts[length - 1] ?? -1;
    lastIndexes[length] = index;
    lasts[length] = i;
  }
  const result: Match[] = [];
  for (let i = lasts.at(-1) ?? -1; i >= 0; i = previous[i] as number) result.push(matches[i] as Match);
  return result.reverse();
}

export class Timeline {
  readonly matches: readonly Match[];
  readonly #requests: Requests;
  readonly #indexes: readonly number[];
  readonly #revisions: readonly number[];

  /** @param order all rows by revision */
  constructor(rows: Rows, order: readonly number[], requests: Requests, isFromEmpty: boolean) {
    this.#requests = requests;
    const found: Match[] = [];
    const repeated = new Set<number>();
    const revisionOfEntry = new Map<number, number>();
    for (const row of order) {
      const [revision, digest] = [rows.mainOf(row), rows.digest(row)];
      const index = rows.isPut(row) ? (requests.puts.get(digest) ?? 0) : 0;
      if (index <= 0 || requests.inheriting.has(rows.keyIdOf(row))) continue;
      if ((revisionOfEntry.get(index) ?? revision) !== revision) repeated.add(index);
      revisionOfEntry.set(index, revision);
      if (found.at(-1)?.revision !== revision) found.push({ index, revision, digest });
    }
    const kept: Match[] = [];
    const ascending = longestAscending(found.filter(({ index }) => !repeated.has(index)));
    for (const match of [...(isFromEmpty ? [EMPTY] : []), ...ascending].reverse()) {
      const next = kept.at(-1);
      if (!next || next.revision - match.revision <= requests.revisionsMax(match.index, next.index)) kept.push(match);
    }
    this.matches = kept.reverse();
    this.#indexes = kept.map(({ index }) => index);
    this.#revisions = kept.map(({ revision }) => revision);
  }

  matchAt(index: number): Match | undefined {
    const match = this.matches[countUpTo(this.#indexes, index) - 1];
    return match?.index === index ? match : undefined;
  }

  /** Returns the last match at or below both limits. */
  lastMatch(limits: { readonly revision: number; readonly index: number }): Match | undefined {
    const count = Math.min(countUpTo(this.#revisions, limits.revision), countUpTo(this.#indexes, limits.index));
    return this.matches[count - 1];
  }

  /** Returns the matches before and after a revision, or twice the one at it. */
  around(revision: number): readonly [before: Match | undefined, after: Match | undefined] {
    return [
      this.matches[countUpTo(this.#revisions, revision) - 1],
      this.matches[countUpTo(this.#revisions, revision - 1)],
    ];
  }

  /** Returns the revisions of which the entry has made one, if it has changed a key. */
  revisionsOf(index: number): Span {
    const count = countUpTo(this.#indexes, index);
    const [before, after] = [this.matches[count - 1], this.matches[count]];
    if (before?.index === index) return { from: before.revision, to: before.revision };
    const requests = this.#requests;
    const earliest = after ? after.revision - requests.revisionsMax(index - 1, after.index - 1) : 0;
    const latest = before ? before.revision + requests.revisionsMax(before.index, index) : Number.POSITIVE_INFINITY;
    return {
      from: Math.max((before?.revision ?? 1) + 1, earliest),
      to: Math.min((after?.revision ?? Number.POSITIVE_INFINITY) - 1, latest),
    };
  }
}
