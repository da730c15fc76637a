// The changes of a key or a range, newest first, from any source.
import { Spool } from "@etcd-ts/cli";
import { Event, EventType } from "@etcd-ts/client/wire";
import { withoutValue } from "./sorted-keys.ts";
import { type Change, type ChangeRequest, CompactedError, onlyKey, type Source, type StoredKey } from "./source.ts";
import { EarlierVersions } from "./versions.ts";

/**
 * Revisions that are searched first, and the growth of each further window. Most searches end at a recent change. With
 * values, a short window comes before those, because it has a screenful of the changes of a busy prefix.
 */
const WINDOW = { revisionsShort: 16, revisionsFirst: 1_000, growth: 8 };

/** Reads all changes, and returns them in the opposite order. Memory holds only a few numbers for each. */
export async function reversed(changes: AsyncIterable<Change>): Promise<AsyncGenerator<Change>> {
  const generator = collectAndReverse(changes);
  await generator.next();
  return generator as AsyncGenerator<Change>;
}

/** Yields undefined once it has read everything. */
async function* collectAndReverse(changes: AsyncIterable<Change>): AsyncGenerator<Change | undefined> {
  using spool = new Spool({ mayUseMemory: true });
  const [positions, lengths]: [number[], number[]] = [[], []];
  const [times, earliest]: [(number | undefined)[], (number | undefined)[]] = [[], []];
  for await (const { revision, key, stored, previous, timeMs, earliestMs } of changes) {
    const type = stored ? EventType.Put : EventType.Delete;
    const record = Event.encode({ type, kv: stored ?? { key, modRevision: revision }, prevKv: previous });
    positions.push(spool.add(record));
    lengths.push(record.length);
    times.push(timeMs);
    earliest.push(earliestMs);
  }
  yield undefined;
  for (let at = positions.length - 1; at >= 0; at--) {
    yield {
      ...changeOf(Event.decode(spool.read(positions[at]!, lengths[at]!))),
      timeMs: times[at],
      earliestMs: earliest[at],
    };
  }
}

export const changeOf = ({ type, kv, prevKv }: Event): Change => ({
  revision: kv!.modRevision,
  key: kv!.key,
  stored: type === EventType.Put ? kv : undefined,
  previous: prevKv,
});

export interface RangeHistoryRequest extends Omit<ChangeRequest, "from" | "to"> {
  /** The last revision; 0 for the latest. */
  readonly to: number;
  readonly isDeletionsOnly?: boolean | undefined;
}

/** Yields the changes of a range one by one, oldest first. */
export async function* eachChange(
  source: Source,
  { isDeletionsOnly, ...request }: RangeHistoryRequest & ChangeRequest,
): AsyncGenerator<Change> {
  for await (const batch of source.changes(request)) {
    for (const change of batch) if (!isDeletionsOnly || !change.stored) yield change;
  }
}

/** Yields the changes of a range, newest first, as far back as the source has them. */
export async function* rangeHistory(source: Source, request: RangeHistoryRequest): AsyncGenerator<Change> {
  const { first, last } = await source.revisions();
  let to = request.to || last;
  const grown = (count: number): number => Math.max(count * WINDOW.growth, WINDOW.revisionsFirst);
  for (let count = request.withPrevious ? WINDOW.revisionsShort : WINDOW.revisionsFirst; ; count = grown(count)) {
    const from = to - count >= first ? to - count + 1 : undefined;
    try {
      yield* await reversed(eachChange(source, { ...request, from, to }));
    } catch (error) {
      if (!(error instanceof CompactedError) || from === undefined) throw error;
      // The cluster has compacted meanwhile.
      return yield* await reversed(eachChange(source, { ...request, to }));
    }
    if (from === undefined) return;
    to = from - 1;
  }
}

export interface KeyHistoryOptions {
  /** The last revision; 0 for the latest. */
  readonly to: number;
  /** Whether to search for changes before the key's last creation. */
  readonly isWhole: boolean;
  /**
   * Searches the recorded changes instead of reading the key at one revision after the other. That gives times, and
   * spares a repository its base snapshots.
   */
  readonly searchesChanges?: boolean;
  /** The most changes that the caller takes. Up to that many are read ahead, several at once. */
  readonly expected?: number;
  readonly signal?: AbortSignal | undefined;
}

/** Yields the writes and deletions of a key, newest first, without `previous`. The last may be older than the source. */
export async function* keyHistory(source: Source, key: Uint8Array, options: KeyHistoryOptions): AsyncGenerator<Change> {
  const { isWhole, searchesChanges, signal } = options;
  const span = { ...onlyKey(key), signal };
  let revision = options.to;
  let hasExisted = false;
  try {
    for await (const change of searchesChanges ? rangeHistory(source, { ...span, to: revision }) : []) {
      yield change;
      if (change.stored?.version === 1 && !isWhole) return;
      revision = change.revision - 1;
    }
    if (searchesChanges) revision ||= (await source.revisions()).last;
    for (let left = options.expected ?? 0; ; left--) {
      const read = await source.read({ ...onlyKey(key), revision, limit: 1, keysOnly: false });
      const [stored] = read.kvs;
      let change: Change | undefined = stored && { revision: stored.modRevision, key, stored };
      hasExisted ||= stored !== undefined;
      // A read does not reveal the revision of a deletion.
      if (!change && !searchesChanges && (isWhole || !hasExisted)) {
        const request = { ...span, to: read.revision, keysOnly: true, isDeletionsOnly: true };
        for await (change of rangeHistory(source, request)) break;
      }
      if (!change) return;
      yield change;
      revision = change.revision - 1;

      const versions = new EarlierVersions(source);
      for (let newer: StoredKey | undefined = change.stored; newer && newer.version > 1;) {
        left -= 1;
        newer = await versions.before(newer, left);
        if (!newer) break;
        yield { revision: newer.modRevision, key, stored: newer };
        revision = newer.modRevision - 1;
      }
    }
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error;
    // Only the user's own revision is an error: the history ends at any other.
    if (revision === options.to && options.to > 0) throw error;
  }
}

/** Adds `previous` to the changes of one key, which come newest first. */
export async function* withPreviousStates(changes: AsyncIterable<Change>): AsyncGenerator<Change> {
  let newer: Change | undefined;
  for await (const change of changes) {
    if (newer) yield { ...newer, previous: change.stored };
    newer = change.stored?.version === 1 ? undefined : change;
    if (!newer) yield change;
  }
  if (newer) yield newer;
}

/** Yields a source and, for a repository, its earlier parts: newest first. */
export async function* partsOf(source: Source): AsyncGenerator<Source> {
  for (let part: Source | undefined = source; part; part = await part.earlier?.()) yield part;
}

/** A batch ends with the change that reaches one of these sizes. */
const BATCH = { changes: 1_000, bytes: 1 << 20 };

export const withoutValues = (change: Change): Change => ({
  ...change,
  key: Buffer.from(change.key),
  stored: change.stored && withoutValue(change.stored),
  previous: change.previous && withoutValue(change.previous),
});

/** Groups changes as {@link Source.changes} yields them. */
export function* inBatches(changes: Iterable<Change>, keysOnly: boolean | undefined): Generator<Change[]> {
  const batch: Change[] = [];
  let bytes = 0;
  for (const change of changes) {
    bytes += (change.stored?.value.length ?? 0) + (change.previous?.value.length ?? 0);
    if (batch.push(keysOnly ? withoutValues(change) : change) < BATCH.changes && bytes < BATCH.bytes) continue;
    yield batch.splice(0);
    bytes = 0;
  }
  if (batch.length > 0) yield batch;
}
