/** Finds the accidents in a source's history: what was deleted together, and whether it is back. */
import { keyText, terminalText, toBytes } from "@etcd-ts/cli";
import { type DeletedObject, type Encryption, findAccidents, ObjectReader, type StateAt } from "@etcd-ts/kubernetes";
import { CompactedError, isInSpan, type KeySpan, partsOf, readKey, type Source, UnreadableError } from "../index.ts";
import { runSummary, runsOf, shortLived } from "./runs.ts";
import { type Deleted, scanDeletions } from "./scan.ts";

export interface DeletedKey {
  readonly key: Uint8Array;
  /** The revision that has the key as it was before the accident. */
  readonly stateRevision: number;
  /** At the end of the source. */
  readonly state: "missing" | "replaced" | "restored" | "terminating";
  /** False for what Kubernetes makes again by itself, such as a Pod. */
  readonly isEssential: boolean;
  /** A Kubernetes object that could not be decrypted. Its owner is unknown, so it may belong to another entry. */
  readonly isEncrypted: boolean;
  /** Of a Kubernetes object: its namespace, or its own name if it is one. */
  readonly namespace: string | undefined;
}

/** One accident, or one run of routine deletions. */
export interface Deletion {
  /** The first revision, which identifies it. */
  readonly revision: number;
  readonly lastRevision: number;
  readonly timeMs: number | undefined;
  /** Set if it began between this time and `timeMs`, while the backup was stopped or behind. */
  readonly earliestMs?: number | undefined;
  /** Safe for a terminal. */
  readonly summary: string;
  readonly keys: readonly DeletedKey[];
  /** Numbers of essential keys. */
  readonly missing: number;
  readonly replaced: number;
  readonly isRoutine: boolean;
  /** The source does not have the state before it. */
  readonly isCompacted: boolean;
  /** The API server's prefix, if there are objects of Kubernetes among the keys. */
  readonly etcdPrefix: string | undefined;
  /** The part of the source that has it. */
  readonly part: Source;
}

export interface DeletionsRequest {
  readonly span: KeySpan;
  readonly encryption: Encryption;
  /** The API server's --etcd-prefix; undefined to find it. */
  readonly etcdPrefix?: string | undefined;
  /** The first revision to examine. Default: the oldest. */
  readonly from?: number | undefined;
  /** Only for a source with times. */
  readonly sinceMs?: number | undefined;
  readonly includesRoutine?: boolean | undefined;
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
  /** The parts of the source that were examined, newest first. */
  readonly parts: readonly Source[];
}

/** Returns a warning if encrypted objects are missing, which may have been sorted into the wrong entries. */
export function encryptionWarning(entries: readonly Deletion[]): string | undefined {
  const { length } = entries.flatMap(({ keys }) =>
    keys.filter(({ isEncrypted, state }) => isEncrypted && state === "missing"),
  );
  const cure = "run etcdctl deletions with --encryption-config to see which deletion they belong to";
  return length > 0
    ? `Warning: ${length} of the deleted Kubernetes objects cannot be decrypted, so their owners are unknown: ${cure}`
    : undefined;
}

/** Returns whether a key of the deletion is still missing, or was replaced. */
export const isOpen = ({ missing, replaced }: Deletion): boolean => missing + replaced > 0;

interface Member {
  readonly deleted: Deleted;
  readonly stateRevision: number;
  readonly isEssential: boolean;
}

type Draft = Pick<Deletion, "revision" | "timeMs" | "summary" | "isRoutine" | "isCompacted"> & {
  readonly members: readonly Member[];
};

/** A compaction during the search ends it. It is then repeated with the history that is left. */
const ATTEMPTS = 3;

/** Examines a repository's parts before its gaps too, unless the request has a first revision. */
export async function findDeletions(source: Source, request: DeletionsRequest): Promise<Deletions> {
  let found = await searchPart(source, request);
  for await (const part of partsOf(source)) {
    if (request.from !== undefined || (part.about.untilMs ?? Number.POSITIVE_INFINITY) < (request.sinceMs ?? 0)) break;
    if (part === source) continue;
    const earlier = await searchPart(part, request);
    const entries = [...found.entries];
    for (const each of earlier.entries) entries.push(isOpen(each) ? await withLatestState(each, source) : each);
    const routineKeys = found.routineKeys + earlier.routineKeys;
    found = { ...found, entries, routineKeys, firstRevision: earlier.firstRevision, parts: [...found.parts, part] };
  }
  return found;
}

/** A key that a later part has is taken to be restored. */
async function withLatestState(entry: Deletion, latest: Source): Promise<Deletion> {
  const keys: DeletedKey[] = [];
  for (const each of entry.keys) {
    const isBack = each.state !== "restored" && (await readKey(latest, each.key, 0));
    keys.push(isBack ? { ...each, state: "restored" } : each);
  }
  return { ...entry, keys, ...countsOf(keys) };
}

function countsOf(keys: readonly DeletedKey[]): Pick<Deletion, "missing" | "replaced"> {
  const count = (...states: readonly string[]): number =>
    keys.filter(({ state, isEssential }) => isEssential && states.includes(state)).length;
  return { missing: count("missing", "terminating"), replaced: count("replaced") };
}

async function searchPart(source: Source, request: DeletionsRequest): Promise<Deletions> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await search(source, request);
    } catch (error) {
      if (!(error instanceof CompactedError) || attempt === ATTEMPTS) throw error;
    }
  }
}

async function search(source: Source, request: DeletionsRequest): Promise<Deletions> {
  const { span, sinceMs, signal, includesRoutine = false } = request;
  const { first, last } = await source.revisions();
  const from = Math.max(first + 1, request.from ?? 0);
  /** Returns undefined for a key that the user or the source's scope does not include. */
  const read = async (key: string, revision: number) =>
    isInSpan(toBytes(key), span)
      ? await readKey(source, toBytes(key), revision).catch((error: unknown) =>
          error instanceof UnreadableError ? undefined : Promise.reject(error),
        )
      : undefined;
  const objects = new ObjectReader(
    request.encryption,
    request.etcdPrefix,
    async (key) => (await read(key, last))?.value,
  );
  const stateAt: StateAt = async (key, revision) => {
    if (revision < first) return "compacted";
    const stored = await read(key, Math.min(revision, last));
    const object = stored && (await objects.factsOf(key, stored.value));
    return stored && object && { modRevision: stored.modRevision, object };
  };
  const changes = { ...span, from, to: last, sinceMs, signal };
  const { all, omitted } =
    from > last
      ? { all: [], omitted: 0 }
      : await scanDeletions(source, changes, { objects, keepsRoutine: includesRoutine });

  const lasting = all.filter(({ isExpired }) => !isExpired);
  const keys = lasting.filter(({ object }) => !object);
  const brief = shortLived(keys);
  const accidents = await findAccidents(
    lasting.filter((each): each is Deleted & DeletedObject => each.object !== undefined),
    stateAt,
  );
  const drafts = withWholeRevisions(all, [
    ...accidents.map(({ start, summary, ...rest }) => ({
      ...rest,
      revision: start,
      summary: terminalText(summary),
      isRoutine: false,
    })),
    ...runsOf(keys.filter((each) => !brief.has(each))).map((run) => draftOf(run, false)),
  ]);
  const listed = new Set(drafts.flatMap(({ members }) => members.map(({ deleted }) => deleted)));
  const routine = all.filter((each) => !listed.has(each) && Number.isFinite(each.revision));
  const shown = includesRoutine ? [...drafts, ...runsOf(routine).map((run) => draftOf(run, true))] : drafts;
  const entries = shown
    .map((draft) => ({ ...entryOf(draft, last), part: source }))
    .sort((a, b) => b.revision - a.revision);
  return {
    entries,
    firstRevision: Math.min(from, last),
    lastRevision: last,
    routineKeys: omitted + routine.length,
    parts: [source],
  };
}

function draftOf(run: readonly Deleted[], isRoutine: boolean): Draft {
  const [{ revision }] = run as [Deleted];
  const summary = runSummary(
    run.map(({ key }) => key),
    (key) => keyText(toBytes(key)),
  );
  // A key with a lease may have expired by now, so it counts only among its like.
  const hasLasting = run.some(({ lease }) => lease === 0n);
  const members = run.map((deleted) => ({
    deleted,
    // As few different revisions as possible, because a repository may have to load each.
    stateRevision: Math.max(revision - 1, deleted.modRevision),
    isEssential: !hasLasting || deleted.lease === 0n,
  }));
  return { revision, timeMs: undefined, summary, isRoutine, isCompacted: false, members };
}

/** What one request has deleted is one accident, whatever its keys are, as after `etcdctl del --prefix /registry/`. */
function withWholeRevisions(all: readonly Deleted[], drafts: readonly Draft[]): Draft[] {
  const byStart = new Map<number, Draft>();
  for (const draft of drafts) {
    const same = byStart.get(draft.revision);
    byStart.set(draft.revision, same ? { ...same, members: [...same.members, ...draft.members] } : draft);
  }
  const listed = new Set(drafts.flatMap(({ members }) => members.map(({ deleted }) => deleted)));
  const added = new Map<number, Member[]>();
  for (const each of all) {
    if (listed.has(each) || each.isExpired || !byStart.has(each.revision)) continue;
    const members = added.get(each.revision) ?? [];
    members.push({ deleted: each, stateRevision: each.revision - 1, isEssential: false });
    added.set(each.revision, members);
  }
  return [...byStart.values()].map((draft) => ({
    ...draft,
    members: [...draft.members, ...(added.get(draft.revision) ?? [])],
  }));
}

function entryOf({ members, timeMs, ...rest }: Draft, last: number): Omit<Deletion, "part"> {
  const rescueRevision = members.reduce(
    (least, { deleted }) => Math.min(least, deleted.backRevision ?? least),
    Number.POSITIVE_INFINITY,
  );
  const keys = members.map(({ deleted, stateRevision, isEssential }): DeletedKey => {
    const { key, revision, object, recreatedRevision = 0 } = deleted;
    // An encrypted object shows no UID. It is taken to be restored if it has come back after others were.
    const isAmongRestored = object?.uid === "" && deleted.state === "replaced" && recreatedRevision > rescueRevision;
    const state = isAmongRestored ? "restored" : deleted.state;
    const namespace = object && (object.place.resource === "namespaces" ? object.place.name : object.place.namespace);
    return {
      key: toBytes(key),
      stateRevision,
      isEssential,
      isEncrypted: object?.uid === "",
      namespace,
      state: Number.isFinite(revision) ? state : "terminating",
    };
  });
  const earliest = members.reduce((a, b) => (b.deleted.revision < a.deleted.revision ? b : a)).deleted;
  return {
    ...rest,
    lastRevision: members.reduce((end, { deleted }) => Math.max(end, Math.min(last, deleted.revision)), 0),
    timeMs: timeMs ?? earliest.timeMs,
    earliestMs: timeMs === undefined ? earliest.earliestMs : undefined,
    etcdPrefix: members
      .flatMap(({ deleted }) => deleted.object?.place.prefix ?? [])
      .find((each) => each !== "/openshift.io"),
    keys: keys.sort((a, b) => Buffer.compare(a.key, b.key)),
    ...countsOf(keys),
  };
}
