// Finds what a source has, and the cluster has lost. The source's history adds when that happened.
import { fromBytes, keyText, terminalText, toBytes } from "@etcd-ts/cli";
import {
  type DeletedObject,
  type Encryption,
  findAccidents,
  groupBy,
  type Lookups,
  ObjectReader,
} from "@etcd-ts/kubernetes";
import {
  CompactedError,
  eachKey,
  eachListedKey,
  isDenied,
  isInSpan,
  type KeySpan,
  kindOf,
  overlap,
  partsOf,
  prefixSpan,
  readKey,
  type Revisions,
  type Source,
  type StoredKey,
  UnreadableError,
} from "@etcd-ts/sources";
import { changesSince, compare, type Kinship, type LiveCluster } from "./comparison.ts";
import { type Deletion, type Draft, entryOf, type Member } from "./entry.ts";
import { withoutExcused } from "./excused.ts";
import { routineAmong } from "./routine.ts";
import { runSummary, runsOf } from "./runs.ts";
import { type Deleted, labelOf, Recorder } from "./scan.ts";
import { isLossless, type Survivors } from "./survivors.ts";

interface DeletionsRequest {
  readonly span: KeySpan;
  readonly encryption: Encryption;
  /** The API server's --etcd-prefix; undefined to find it. */
  readonly etcdPrefix?: string | undefined;
  /** The first revision to examine. Default: the oldest. */
  readonly from?: number | undefined;
  /** Only for a source with times. */
  readonly sinceMs?: number | undefined;
  readonly includesRoutine?: boolean | undefined;
  /** Returns the cluster with which a snapshot or a backup is compared. */
  readonly cluster?: (() => Promise<LiveCluster>) | undefined;
  /** The keys that another cluster lacks are lost too, because they are going to be restored into it. */
  readonly takesAnyCluster?: boolean | undefined;
  /** Does not compare the two sides of a backup's gaps, which needs two of its bases at a time. */
  readonly omitsGaps?: boolean | undefined;
  /**
   * Returns whether the gap after a part of a backup is compared, which reads a base snapshot. Default: all that
   * may have lost a key.
   * @param comparedGaps the number of newer gaps that have been compared
   */
  readonly wantsGap?: ((before: Revisions, comparedGaps: number) => boolean) | undefined;
  /** Returns whether the earlier parts of a backup are of no interest. */
  readonly isEnough?: (entries: readonly Deletion[]) => boolean;
  readonly signal?: AbortSignal | undefined;
}

export interface Deletions {
  /** Newest first, including those that are back. */
  readonly entries: readonly Deletion[];
  /** The revisions that were examined. */
  readonly firstRevision: number;
  readonly lastRevision: number;
  /** Number of keys that routine deletions have removed. */
  readonly routineKeys: number;
  /** Undefined if no cluster was given. `failure` is set if it could not be read. */
  readonly compared?:
    | { readonly kinship?: Kinship; readonly revision?: number; readonly failure?: unknown }
    | undefined;
  /** Why the two sides of a gap could not be compared. */
  readonly gapFailure?: unknown;
  /** Number of gaps that may have lost a key, and that the request did not want compared. */
  readonly skippedGaps?: number;
  /** The parts of the source that were examined, newest first. */
  readonly parts: readonly Source[];
}

type State = Pick<LiveCluster, "keys" | "revision">;

/** Describes a part of a backup before a gap. */
interface EarlierPart {
  /** What has the latest state of the keys. */
  readonly latest: State;
  readonly wantsGap: boolean;
  readonly survivors: Survivors;
}

interface SearchedPart extends Deletions {
  /** For the gap before this part. */
  readonly survivors: Survivors;
}

/** A compaction during the search ends it. It is then repeated with the history that is left. */
const ATTEMPTS = 3;

/** Examines a repository's parts before its gaps too, unless the request has a first revision. */
export async function findDeletions(source: Source, request: DeletionsRequest): Promise<Deletions> {
  let { survivors, ...found } = await searchPart(source, request);
  let comparedGaps = 0;
  let comparesGaps = !request.omitsGaps;
  let latest: State | undefined;
  for await (const part of partsOf(source)) {
    if (request.isEnough?.(found.entries)) break;
    const next = found.parts.at(-1) as Source;
    if (request.from !== undefined || (next.about.sinceMs ?? 0) < (request.sinceMs ?? 0)) break;
    if (part === source) continue;
    // What was lost in a gap is a difference between its two sides, unless the cluster was replaced in between.
    const [before, { first }, { clusterId }] = [await part.revisions(), await next.revisions(), source.about];
    comparesGaps &&= before.last < first && part.about.clusterId === clusterId;
    const cluster = comparesGaps
      ? async () => ({ keys: next, id: BigInt(`0x${clusterId}`), revision: first })
      : undefined;
    latest ??=
      isCompared(found) && request.cluster ? await request.cluster() : { keys: source, revision: found.lastRevision };
    const wantsGap = request.wantsGap?.(before, comparedGaps) ?? true;
    const earlier = await searchPart(
      part,
      { ...request, cluster, takesAnyCluster: false },
      { latest, wantsGap, survivors },
    );
    survivors = earlier.survivors;
    if (earlier.compared) comparedGaps++;
    found = {
      ...found,
      entries: [...found.entries, ...earlier.entries.map((each) => ({ ...each, isInGap: each.isUndated }))],
      routineKeys: found.routineKeys + earlier.routineKeys,
      firstRevision: earlier.firstRevision,
      gapFailure: found.gapFailure ?? earlier.compared?.failure,
      skippedGaps: (found.skippedGaps ?? 0) + (earlier.skippedGaps ?? 0),
      parts: [...found.parts, part],
    };
  }
  return found;
}

/** Returns whether the states of the keys are those in the cluster. */
export const isCompared = ({ compared }: Pick<Deletions, "compared">): boolean =>
  compared?.kinship === "same" || compared?.kinship === "unknown";

async function searchPart(source: Source, request: DeletionsRequest, earlier?: EarlierPart): Promise<SearchedPart> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await search(source, request, earlier);
    } catch (error) {
      if (!(error instanceof CompactedError) || attempt === ATTEMPTS) throw error;
    }
  }
}

/** Returns undefined for a key that the user may not read. */
const ifReadable = (error: unknown): undefined => {
  if (!(error instanceof UnreadableError) && !isDenied(error)) throw error;
};

/** Returns undefined for a revision that has been compacted. */
const ifKept = (error: unknown): undefined => {
  if (!(error instanceof CompactedError) && kindOf(error) !== "Compacted") throw error;
};

async function search(
  source: Source,
  request: DeletionsRequest,
  earlier: EarlierPart | undefined,
): Promise<SearchedPart> {
  const { latest, wantsGap = true } = earlier ?? {};
  const { span, sinceMs, signal, includesRoutine = false } = request;
  const { first, last } = await source.revisions();
  const [from, undated] = [Math.max(first + 1, request.from ?? 0), last + 1];
  /** What has the latest state. */
  let now: State = { keys: source, revision: last };
  const read = async (key: string, revision: number) => {
    const state = revision > last ? now : { keys: source, revision };
    return isInSpan(toBytes(key), span)
      ? await readKey(state.keys, toBytes(key), state.revision).catch(ifReadable)
      : undefined;
  };
  const objects = new ObjectReader(
    request.encryption,
    request.etcdPrefix,
    async (key) => (await read(key, last))?.value,
  );
  const recorder = new Recorder(objects, includesRoutine);
  const changes =
    from > last ? [] : source.changes({ ...span, from, to: last, sinceMs, signal, withPrevious: "deletions" });
  const [ofHistory, atEnd]: [number[], number[]] = [[], []];
  const noteSurvivor = (list: number[], { key, createRevision, modRevision }: StoredKey): void => {
    if (source.about.kind === "repository" && createRevision < first)
      list.push(objects.mayLinger(fromBytes(key)) ? modRevision : createRevision);
  };
  for await (const batch of changes) {
    for (const change of batch) {
      await recorder.add(change);
      if (!change.stored && change.previous) noteSurvivor(ofHistory, change.previous);
    }
  }
  const keysUnder = (prefix: string) => {
    const range = overlap(prefixSpan(toBytes(prefix)), span);
    return range ? eachKey(now.keys, range, { revision: now.revision, keysOnly: false }) : [];
  };
  // An object that has been terminating since before a compaction has left no change.
  const addOld = async (folder: string): Promise<void> => {
    for await (const stored of keysUnder(folder))
      if (stored.modRevision < from) await recorder.add({ revision: stored.modRevision, key: stored.key, stored });
  };
  if (first > 1 && from === first + 1 && source.about.kind !== "repository")
    for (const folder of objects.lingeringFolders) await addOld(folder).catch(ifReadable);

  let compared: Deletions["compared"];
  const interest = {
    isOpen: (key: Uint8Array) => recorder.isOpen(key),
    mayLinger: (key: string) => objects.mayLinger(key),
    onKey: (stored: StoredKey) => noteSurvivor(atEnd, stored),
  };
  // A gap that has lost nothing may still have created a deleted key again.
  const isIntact =
    earlier && request.cluster && recorder.all.length === 0 && (await isLossless(source, earlier.survivors));
  // Only the other side of a gap shows how a deletion has ended that was under way.
  const otherSide = (wantsGap && !isIntact) || recorder.hasTerminating ? request.cluster : undefined;
  const found = await otherSide?.()
    .then(async (cluster) => ({ cluster, comparison: await compare(source, cluster, span, interest) }))
    .catch((failure: unknown) => {
      if (failure instanceof CompactedError || signal?.aborted) throw failure;
      compared = { failure };
    });
  if (found) {
    const { cluster, comparison } = found;
    compared = { kinship: comparison.kinship, revision: cluster.revision };
    if (comparison.kinship !== "other") now = cluster;
    if (comparison.kinship !== "other" || request.takesAnyCluster)
      for await (const change of changesSince(source, cluster, comparison)) await recorder.add(change);
  }
  recorder.finish();

  const listObjects = async (prefix: string) => {
    const listed: Pick<DeletedObject, "createRevision" | "object">[] = [];
    for await (const { key, value, createRevision } of keysUnder(prefix)) {
      const object = await objects.factsOf(fromBytes(key), value);
      if (object) listed.push({ createRevision, object });
    }
    return listed;
  };
  const folders = new Map<string, Awaited<ReturnType<typeof listObjects>>>();
  const lookups: Lookups = {
    undated,
    async stateAt(key, revision) {
      const stored = revision < first ? undefined : await read(key, revision);
      const object = stored && (await objects.factsOf(key, stored.value));
      return stored && object && { modRevision: Math.min(stored.modRevision, undated), object };
    },
    async objectsUnder(prefix) {
      if (!folders.has(prefix)) folders.set(prefix, (await listObjects(prefix).catch(ifReadable)) ?? []);
      return folders.get(prefix) ?? [];
    },
  };
  const { all } = recorder;
  const doubtful = all.filter(({ isRoutine }) => !isRoutine);
  const keys = doubtful.filter(({ object }) => !object);
  const routineKeys = await routineAmong(keys, undated, (leases, isDated) =>
    isDated ? source.grantedTtls(leases, last) : now.keys.grantedTtls(leases, now.revision),
  );
  for (const each of routineKeys) each.isRoutine = true;
  const accidents = await findAccidents(
    doubtful.filter((each): each is Deleted & DeletedObject => each.object !== undefined),
    lookups,
  );
  const draftsOf = (deletions: readonly Deleted[], isRoutine: boolean): Draft[] => {
    const after = groupBy(
      deletions.filter(({ revision }) => revision >= undated),
      ({ key }) => labelOf(key),
    );
    const runs = [...runsOf(deletions.filter(({ revision }) => revision < undated)), ...after.values()];
    return runs.map((run) => draftOf(run, isRoutine));
  };
  const drafts = withWholeRevisions(all, undated, [
    ...accidents.map(({ start, summary, members, ...rest }) => ({
      ...rest,
      revision: start,
      summary: terminalText(summary),
      isRoutine: false,
      members: members.map((each) => ({ ...each, stateRevision: each.start - 1 })),
    })),
    ...draftsOf(
      keys.filter(({ isRoutine }) => !isRoutine),
      false,
    ),
  ]).filter(({ members }) => members.length > 0);
  const listed = new Set(drafts.flatMap(({ members }) => members.map(({ deleted }) => deleted)));
  const routine = all.filter((each) => !listed.has(each) && Number.isFinite(each.revision));
  const shown = includesRoutine ? [...drafts, ...draftsOf(routine, true)] : drafts;
  const current = latest ?? now;
  if (latest) {
    const open = new Set(shown.flatMap(({ members }) => members.map(({ deleted }) => deleted.key)));
    const names = [...open]
      .sort()
      .map(toBytes)
      .filter((key) => recorder.isOpen(key));
    for await (const stored of eachListedKey(latest.keys, names, latest.revision))
      await recorder.add({ revision: undated, key: stored.key, stored });
    await settleTerminating(listed, latest, objects);
  }
  // A key that was restored and then updated is back. A comparison has seen only the update.
  for (const { key, state, hasSubstitute, isUpdated, object, recreatedRevision = 0 } of listed) {
    if (state !== "replaced" || hasSubstitute || object || recreatedRevision <= last || !isUpdated) continue;
    const stored = await readKey(current.keys, toBytes(key), recreatedRevision).catch(ifKept);
    if (stored) await recorder.add({ revision: undated, key: stored.key, stored });
  }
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
    skippedGaps: request.cluster && !otherSide && !isIntact ? 1 : 0,
    parts: [source],
    survivors: ofHistory.concat(found ? atEnd : (earlier?.survivors ?? [])),
  };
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

function draftOf(run: readonly Deleted[], isRoutine: boolean): Draft {
  const [{ revision, key }] = run as [Deleted];
  const summary = runSummary(
    run.map(({ key }) => key),
    (key) => keyText(toBytes(key)),
  );
  // A key with a lease may have expired by now, so it counts only among its like.
  const hasLasting = run.some(({ lease }) => lease === 0n);
  const members = run.map((deleted) => ({
    deleted,
    start: deleted.revision,
    // As few different revisions as possible, because a repository may have to load each.
    stateRevision: Math.max(revision - 1, deleted.modRevision),
    isEssential: !hasLasting || deleted.lease === 0n,
  }));
  return { revision, timeMs: undefined, summary, isRoutine, members, label: labelOf(key) };
}

/** What one request has deleted is one accident, whatever its keys are, as after `etcdctl del --prefix /registry/`. */
function withWholeRevisions(all: readonly Deleted[], undated: number, drafts: readonly Draft[]): Draft[] {
  const listed = new Set(drafts.flatMap(({ members }) => members.map(({ deleted }) => deleted)));
  const unlisted = groupBy(
    all.filter((each) => !listed.has(each) && !each.isRoutine && each.revision < undated),
    ({ revision }) => revision,
  );
  const same = groupBy(drafts, (each) => (each.revision < undated ? each.revision : `${each.label}`));
  return [...same.values()].map((each) => {
    const [{ revision }] = each;
    const added = (unlisted.get(revision) ?? []).map(
      (deleted): Member => ({ deleted, start: revision, stateRevision: revision - 1, isEssential: false }),
    );
    return { ...each[0], members: [...each.flatMap(({ members }) => members), ...added] };
  });
}
