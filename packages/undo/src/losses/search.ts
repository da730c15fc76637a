// Searches one part of a source: scans its history, compares its end with what came after, and groups the deletions.
import { fromBytes, mapBounded, toBytes } from "@etcd-ts/cli";
import { type DeletedObject, type Lookups, ObjectReader } from "@etcd-ts/kubernetes";
import {
  CompactedError,
  eachKey,
  eachListedKey,
  isDenied,
  isInSpan,
  type KeySpan,
  kindOf,
  overlap,
  prefixSpan,
  readKey,
  type Revisions,
  type Source,
  type StoredKey,
  UnreadableError,
} from "@etcd-ts/sources";
import { inGroups } from "../changes/wanted.ts";
import { KEY_CALLS_MAX, readsAtOnce } from "../limits.ts";
import { changesSince, compare, type LiveCluster } from "./comparison.ts";
import { type Deletion, type Draft, entryOf } from "./entry.ts";
import { withoutExcused } from "./excused.ts";
import { type Deleted, identityOf, Recorder } from "./scan.ts";
import { isLossless, type Survivors } from "./survivors.ts";
import { draftsOf, groupDeletions } from "./grouping.ts";
import type { Deletions, DeletionsRequest } from "./request.ts";

export type State = Pick<LiveCluster, "keys" | "revision">;

/** Describes a part of a backup before a gap. */
export interface EarlierPart {
  /** What has the latest state of the keys. */
  readonly latest: State;
  readonly wantsGap: boolean;
  readonly survivors: Survivors;
}

export interface SearchedPart extends Deletions {
  /** For the gap before this part. */
  readonly survivors: Survivors;
}

/** What all steps of a search work on. */
interface Search extends Revisions {
  readonly source: Source;
  readonly request: DeletionsRequest;
  /** The first revision to examine. */
  readonly from: number;
  /** The revision that stands for any time after the source's end. */
  readonly undated: number;
  readonly objects: ObjectReader;
  readonly recorder: Recorder;
}

interface Compared {
  readonly compared?: Deletions["compared"];
  /** What has the latest state. */
  readonly now: State;
  readonly isSkipped?: boolean;
  /** Undefined if nothing was compared. */
  readonly survivors?: Survivors;
}

/** Returns undefined for a key that the user may not read. */
const ifReadable = (error: unknown): undefined => {
  if (!(error instanceof UnreadableError) && !isDenied(error)) throw error;
};

/** Returns undefined for a revision that has been compacted. */
const ifKept = (error: unknown): undefined => {
  if (!(error instanceof CompactedError) && kindOf(error) !== "Compacted") throw error;
};

export async function searchOnce(
  source: Source,
  request: DeletionsRequest,
  earlier: EarlierPart | undefined,
): Promise<SearchedPart> {
  const search = await openSearch(source, request);
  const { first, last, from, undated, recorder } = search;
  const scanned = await scanHistory(search);
  await scanLingering(search);
  const { compared, now, isSkipped, survivors } = await compareWithLater(search, earlier);
  recorder.finish();

  const lookups = lookupsOf(search, now);
  const { drafts, listed, routine } = await groupDeletions(recorder.all, lookups, (leases, isDated) =>
    isDated ? source.grantedTtls(leases, last) : now.keys.grantedTtls(leases, now.revision),
  );
  const shown = request.includesRoutine ? [...drafts, ...draftsOf(routine, undated, true)] : drafts;

  const current = earlier?.latest ?? now;
  if (earlier) {
    await settleRecreated(search, shown, current);
    await settleTerminating(listed, current, search.objects);
  }
  await settleUpdated(search, listed, current);
  await settleEncrypted(search, drafts);

  const grantedTtls = (leases: readonly bigint[]) => current.keys.grantedTtls(leases, current.revision);
  const entries: Deletion[] = [];
  for (const draft of shown) {
    const counted = draft.isRoutine ? draft : await withoutExcused(draft, lookups, grantedTtls);
    entries.push(entryOf(counted, source, { first, last }));
  }
  return {
    entries: entries.sort((a, b) => b.revision - a.revision),
    firstRevision: Math.min(from, last),
    lastRevision: last,
    routineKeys: recorder.routineCount + routine.length,
    compared,
    skippedGaps: isSkipped ? 1 : 0,
    parts: [source],
    survivors: scanned.concat(survivors ?? earlier?.survivors ?? []),
  };
}

async function openSearch(source: Source, request: DeletionsRequest): Promise<Search> {
  const { first, last } = await source.revisions();
  const readValue = async (key: string) =>
    (await readWithin(request.span, { keys: source, revision: last }, key))?.value;
  const objects = new ObjectReader(request.encryption, request.etcdPrefix, readValue);
  const recorder = new Recorder(objects, request.includesRoutine ?? false);
  const from = Math.max(first + 1, request.from ?? 0);
  return { source, request, first, last, from, undated: last + 1, objects, recorder };
}

async function readWithin(span: KeySpan, { keys, revision }: State, key: string): Promise<StoredKey | undefined> {
  return isInSpan(toBytes(key), span) ? await readKey(keys, toBytes(key), revision).catch(ifReadable) : undefined;
}

function keysUnder(span: KeySpan, { keys, revision }: State, prefix: string): AsyncIterable<StoredKey> | [] {
  const range = overlap(prefixSpan(toBytes(prefix)), span);
  return range ? eachKey(keys, range, { revision, keysOnly: false }) : [];
}

/** Adds a key to the list if it is older than this part of a backup. */
function noteSurvivor({ source, first, objects }: Search, list: number[], stored: StoredKey): void {
  const { key, createRevision, modRevision } = stored;
  if (source.about.kind === "repository" && createRevision < first)
    list.push(objects.mayLinger(fromBytes(key)) ? modRevision : createRevision);
}

/** Records the changes of the source, and returns the survivors among the deleted keys. */
async function scanHistory(search: Search): Promise<Survivors> {
  const { source, from, last, recorder } = search;
  const { span, sinceMs, signal } = search.request;
  if (from > last) return [];

  const survivors: number[] = [];
  for await (const batch of source.changes({ ...span, from, to: last, sinceMs, signal, withPrevious: "deletions" })) {
    for (const change of batch) {
      await recorder.add(change);
      if (!change.stored && change.previous) noteSurvivor(search, survivors, change.previous);
    }
  }
  return survivors;
}

/** Records the objects that have been terminating since before a compaction, and so have left no change. */
async function scanLingering({ source, request, first, last, from, objects, recorder }: Search): Promise<void> {
  const startsAtCompaction = first > 1 && from === first + 1;
  if (!startsAtCompaction || source.about.kind === "repository") return;

  const addOld = async (folder: string): Promise<void> => {
    for await (const stored of keysUnder(request.span, { keys: source, revision: last }, folder))
      if (stored.modRevision < from) await recorder.add({ revision: stored.modRevision, key: stored.key, stored });
  };
  for (const folder of objects.lingeringFolders) await addOld(folder).catch(ifReadable);
}

/** Records the differences between the end of the source and the cluster, or the other side of a gap. */
async function compareWithLater(search: Search, earlier: EarlierPart | undefined): Promise<Compared> {
  const { source, request, objects, recorder } = search;
  const end: State = { keys: source, revision: search.last };
  if (!request.cluster) return { now: end };

  // A gap that has lost nothing may still have created a deleted key again.
  const isIntact = earlier && recorder.all.length === 0 && (await isLossless(source, earlier.survivors));
  const isWanted = (earlier?.wantsGap ?? true) && !isIntact;
  // Only the other side of a gap shows how a deletion has ended that was under way.
  if (!isWanted && !recorder.hasTerminating) return { now: end, isSkipped: !isIntact };

  const survivors: number[] = [];
  const interest = {
    isOpen: (key: Uint8Array) => recorder.isOpen(key),
    mayLinger: (key: string) => objects.mayLinger(key),
    onKey: (stored: StoredKey) => noteSurvivor(search, survivors, stored),
  };
  const found = await request
    .cluster()
    .then(async (cluster) => ({ cluster, comparison: await compare(source, cluster, request.span, interest) }))
    .catch((failure: unknown) => {
      if (failure instanceof CompactedError || request.signal?.aborted) throw failure;
      return { failure };
    });
  if ("failure" in found) return { now: end, compared: found };

  const { cluster, comparison } = found;
  const { kinship } = comparison;
  if (kinship !== "other" || request.takesAnyCluster)
    for await (const change of changesSince(source, cluster, comparison)) await recorder.add(change);
  return { now: kinship === "other" ? end : cluster, compared: { kinship, revision: cluster.revision }, survivors };
}

function lookupsOf({ source, request: { span }, first, last, undated, objects }: Search, now: State): Lookups {
  const listObjects = async (prefix: string) => {
    const listed: Pick<DeletedObject, "createRevision" | "object">[] = [];
    for await (const { key, value, createRevision } of keysUnder(span, now, prefix)) {
      const object = await objects.factsOf(fromBytes(key), value);
      if (object) listed.push({ createRevision, object });
    }
    return listed;
  };
  const folders = new Map<string, Awaited<ReturnType<typeof listObjects>>>();

  return {
    undated,
    readsAtOnce: readsAtOnce(source),
    async stateAt(key, revision) {
      const state = revision > last ? now : { keys: source, revision };
      const stored = revision < first ? undefined : await readWithin(span, state, key);
      const object = stored && (await objects.factsOf(key, stored.value));
      return stored && object && { modRevision: Math.min(stored.modRevision, undated), object };
    },
    async objectsUnder(prefix) {
      if (!folders.has(prefix)) folders.set(prefix, (await listObjects(prefix).catch(ifReadable)) ?? []);
      return folders.get(prefix) ?? [];
    },
  };
}

/** Notes which of the keys that were deleted in an earlier part of a backup exist by now. */
async function settleRecreated({ recorder, undated }: Search, shown: readonly Draft[], latest: State): Promise<void> {
  const open = new Set(shown.flatMap(({ members }) => members.map(({ deleted }) => deleted.key)));
  const names = [...open]
    .sort()
    .map(toBytes)
    .filter((key) => recorder.isOpen(key));
  for await (const stored of eachListedKey(latest.keys, names, latest.revision))
    await recorder.add({ revision: undated, key: stored.key, stored });
}

/** Notes that a key which was restored and then updated is back. A comparison has seen only the update. */
async function settleUpdated(
  { recorder, last, undated }: Search,
  listed: Iterable<Deleted>,
  current: State,
): Promise<void> {
  const updated = [...listed].filter(
    ({ state, hasSubstitute, isUpdated, object, recreatedRevision = 0 }) =>
      state === "replaced" && !hasSubstitute && !object && recreatedRevision > last && isUpdated,
  );
  for await (const group of inGroups(updated)) {
    const states = await mapBounded(group, KEY_CALLS_MAX, ({ key, recreatedRevision = 0 }) =>
      readKey(current.keys, toBytes(key), recreatedRevision).catch(ifKept),
    );
    for (const stored of states) if (stored) await recorder.add({ revision: undated, key: stored.key, stored });
  }
}

/** Notes that an encrypted object is back as it was before the accident, if that has written it before deleting it. */
async function settleEncrypted({ source, request, first }: Search, drafts: readonly Draft[]): Promise<void> {
  const rewritten = drafts
    .flatMap(({ members }) => members)
    .filter(({ deleted }) => deleted.object?.uid === "" && deleted.state === "replaced")
    .filter(({ deleted, stateRevision }) => first <= stateRevision && stateRevision < deleted.modRevision);
  await mapBounded(rewritten, readsAtOnce(source), async ({ deleted, stateRevision }) => {
    const before = await readWithin(request.span, { keys: source, revision: stateRevision }, deleted.key);
    if (before && identityOf(before.value, deleted.object) === deleted.recreatedIdentity) deleted.state = "restored";
  });
}

/** Notes which of the objects that were terminating in an earlier part of a backup are back by now. */
async function settleTerminating(listed: Iterable<Deleted>, latest: State, objects: ObjectReader): Promise<void> {
  for (const each of listed) {
    if (Number.isFinite(each.revision)) continue;
    const stored = await readKey(latest.keys, toBytes(each.key), latest.revision);
    const now = stored && (await objects.factsOf(each.key, stored.value));
    if (now?.uid !== each.identity || now.markedMs !== undefined) continue;
    each.state = "restored";
    each.isTakenBack = true;
  }
}
