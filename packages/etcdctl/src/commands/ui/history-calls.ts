// The history of one key.
import { type Change, keyHistory, onlyKey, type Source } from "@etcd-ts/sources";
import type { Comparison } from "./comparison.ts";
import { difference } from "./difference.ts";
import { keyOf } from "./names.ts";
import type { Shown } from "./source.ts";

const CHANGES = { first: 20, max: 1_000 };

interface HistoryRequest {
  readonly key: string;
  readonly limit?: number;
  /** Also search all changes of the source for deletions of the key, which may take a snapshot of a cluster. */
  readonly searchesAll?: boolean;
  readonly masks?: boolean;
}

/** Returns the source without the changes before a revision. Keys can still be read at earlier ones. */
const since = (source: Source, from: number): Source => ({
  ...source,
  async *changes(request) {
    const first = Math.max(request.from ?? (await source.revisions()).first, from);
    if (first <= request.to) yield* source.changes({ ...request, from: first });
  },
});

export function historyCalls(shown: Shown, { opened }: Comparison) {
  async function timeOf({ revision, key, timeMs }: Change, signal: AbortSignal): Promise<number | undefined> {
    const known = timeMs ?? shown.timeline.timeOf(revision);
    const { source } = shown;
    if (known !== undefined || source.about.kind !== "repository") return known;
    if (revision <= (await source.revisions()).first) return undefined;
    const request = { ...onlyKey(key), from: revision, to: revision, keysOnly: true, signal };
    for await (const [change] of source.changes(request)) if (change) return change.timeMs;
    return undefined;
  }

  async function versions(request: HistoryRequest, signal: AbortSignal) {
    const key = keyOf(request.key);
    const limit = Math.min(request.limit ?? CHANGES.first, CHANGES.max);
    const { source } = shown;
    const isWhole = request.searchesAll === true || source.about.kind === "file";
    const { first, last } = await source.revisions();
    const from = isWhole ? first : Math.max(first, last - (await shown.recentRevisions()));
    const states: Change[] = [];
    const expected = source.about.kind === "cluster" ? limit + 1 : 0;
    for await (const state of keyHistory(from > first ? since(source, from) : source, key, {
      to: 0,
      isWhole,
      expected,
      signal,
    }))
      if (states.push(state) > limit) break;
    const changes = [];
    for (const [i, state] of states.slice(0, limit).entries()) {
      const { revision, stored } = state;
      const before = states[i + 1]?.stored;
      changes.push({
        revision,
        timeMs: await timeOf(state, signal),
        kind: !stored ? "deleted" : stored.version === 1 ? "added" : "changed",
        lines: stored && before ? difference(opened(before), opened(stored), request.masks ? key : undefined) : [],
      });
    }
    const oldest = states.at(-1);
    const isBegun = oldest === undefined || oldest.stored?.version === 1;
    const isSearched = isWhole || (oldest ? oldest.revision <= first + 1 : from === first);
    /** Why the list ends. */
    const end = states.length > limit ? "limit" : !isBegun ? "compacted" : isSearched ? "start" : "unsearched";
    return { changes, end, first, hasMore: end === "limit" && limit < CHANGES.max };
  }

  return {
    versions,
    history: async ({ key }: { key: string }, signal: AbortSignal) => (await versions({ key }, signal)).changes,
  };
}
