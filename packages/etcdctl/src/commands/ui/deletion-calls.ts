// The entries of `etcdctl deletions`, for the Time view.
import { commonLength, keyText } from "@etcd-ts/cli";
import type { Encryption } from "@etcd-ts/kubernetes";
import { openFilter, partsOf } from "@etcd-ts/sources";
import {
  type DeletedKey,
  type Deletion,
  type Deletions,
  findDeletions,
  isCompared,
  isOpen,
  liveCluster,
  Transactions,
} from "@etcd-ts/undo";
import { prefixRange } from "../../args/keys.ts";
import { connectionOf } from "../../changes/index.ts";
import type { Connected } from "../../context.ts";
import { isDenied } from "../../errors.ts";
import { globOf } from "./key-calls.ts";
import type { Reach, Shown } from "./source.ts";

/** The search begins this much earlier than the list, so that the oldest entry has its beginning. */
const LEAD_REVISIONS = 1_000;
/** A search of so few revisions may be repeated unasked. */
const CHEAP_REVISIONS = 2_000;
/** Each part of a backup before a gap needs a base snapshot of its own, so only this many are searched unasked. */
const EARLIER_PARTS_MAX = 3;
const LISTED = { entries: 50, largest: 8, keys: 200 };
/** Number of keys that one answer looks up in the live cluster. */
const CHECKED_KEYS_MAX = 10_000;

interface FinderOptions {
  readonly root: Uint8Array;
  readonly separator: Uint8Array;
  readonly encryption: Encryption;
  readonly reach: Reach;
  readonly connect: () => Promise<Connected>;
}

interface Search {
  /** All of the history, and not only its latest part. */
  readonly isWhole?: boolean;
  readonly includesRoutine?: boolean;
  /** Compare a snapshot or a backup with the cluster. */
  readonly withCluster?: boolean;
}

export interface ListRequest extends Search {
  /** A part of a key's name, or a glob. */
  readonly find?: string | undefined;
}

/** A search by name includes routine deletions. */
const searchOf = (request: ListRequest): Search => ({
  ...request,
  includesRoutine: request.includesRoutine === true || Boolean(request.find),
});

/** Parts of a backup may have the same revisions. */
export interface EntryId {
  readonly id: string;
  /** 0 is the part that the page shows, 1 the one before it. */
  readonly part?: number | undefined;
}

interface Found extends Deletions {
  /** The backup has parts before a gap that were not searched. */
  readonly omitsParts: boolean;
}

/** Searches the shown source, and keeps the latest result. */
export class DeletionFinder {
  readonly #shown: Shown;
  readonly #options: FinderOptions;
  #latest: { readonly id: string; readonly found: Found } | undefined;

  constructor(shown: Shown, options: FinderOptions) {
    this.#shown = shown;
    this.#options = options;
  }

  async find({ isWhole = false, includesRoutine = false, withCluster }: Search, signal: AbortSignal): Promise<Found> {
    const { root, encryption, reach, connect } = this.#options;
    const { revision } = await this.#shown.poll({ cursor: 0 }, signal);
    const start = isWhole ? 1 : revision - (await this.#shown.recentRevisions());
    // After the chart's own reading, so that the two share one snapshot of a cluster.
    const oldest = await reach(start, signal);
    const { source } = this.#shown;
    const span = prefixRange(root);
    const compares = withCluster && source.about.kind !== "cluster";
    const live = compares
      ? await connect()
          .then((each) => liveCluster(connectionOf(each), span))
          .catch(() => undefined)
      : undefined;
    const id = `${isWhole} ${includesRoutine} ${oldest} ${revision} ${live?.revision}`;
    if (this.#latest?.id === id) return this.#latest.found;
    const cluster = live && (async () => live);
    const search = (from?: number) =>
      findDeletions(source, { span, encryption, includesRoutine, from, cluster, signal });
    const shownPart = () => search(start - LEAD_REVISIONS);
    const hasEarlier = (await source.earlier?.()) !== undefined;
    // Damage in an earlier part must not hide the latest deletions. A search on request reports it.
    const all =
      hasEarlier && (isWhole || (await this.#isShort()))
        ? await search().catch((error: unknown) => (isWhole || signal.aborted ? Promise.reject(error) : shownPart()))
        : await shownPart();
    const isOnePart = all.parts.length === 1;
    const first = isOnePart ? all.firstRevision : Math.min(oldest + 1, revision);
    const isCut = first > oldest + 1;
    const entries = all.entries.filter((each) => !isCut || each.lastRevision > start);
    const found = { ...all, entries, firstRevision: isCut ? start + 1 : first, omitsParts: hasEarlier && isOnePart };
    this.#latest = { id, found };
    return found;
  }

  /** Returns whether all parts of a backup may be searched unasked. */
  async #isShort(): Promise<boolean> {
    let [earlier, revisions] = [0, await this.#shown.recentRevisions()];
    for await (const part of partsOf(this.#shown.source)) {
      const { first, last } = await part.revisions();
      revisions -= last - first;
      if (revisions < 0 || earlier++ > EARLIER_PARTS_MAX) return false;
    }
    return true;
  }

  /** Returns the entry as the page has listed it, and the others of that search. Another tab may have searched since. */
  async entry(
    { id, part = 0 }: EntryId,
    request: ListRequest,
    signal: AbortSignal,
  ): Promise<{ entry: Deletion; found: Found }> {
    const among = (found: Found | undefined) => {
      const entry = found?.entries.find((each) => each.id === id && each.part === found.parts[part]);
      return found && entry && { entry, found };
    };
    const listed = among(this.#latest?.found) ?? among(await this.find(searchOf(request), signal));
    if (listed) return listed;
    const cause =
      Number.parseInt(id, 10) < (this.#latest?.found.firstRevision ?? 0)
        ? ", which a compaction may have shortened"
        : "";
    throw new Error(`no deletion begins at revision ${id} in the history that was searched${cause}`);
  }

  /** Returns the only key, or the folder that has all. */
  placeOf({ keys }: Deletion): { readonly place: string; readonly isFolder: boolean } {
    const { root, separator } = this.#options;
    const [first = root, last = root] = [keys[0]?.key, keys.at(-1)?.key];
    if (keys.length === 1) return { place: keyText(first), isFolder: false };
    const at = Buffer.from(first.subarray(0, commonLength(first, last))).lastIndexOf(separator);
    return {
      place: keyText(first.subarray(0, Math.max(at < 0 ? 0 : at + separator.length, root.length))),
      isFolder: true,
    };
  }

  /** Returns entries in the form of the timeline's steps. */
  async largest({ from, to }: { readonly from: number; readonly to: number }, signal: AbortSignal) {
    const isWhole = to - from > (await this.#shown.recentRevisions());
    const { entries, parts } = await this.find({ isWhole }, signal);
    return entries
      .filter(({ revision, part }) => part === parts[0] && revision > from && revision <= to)
      .toSorted((a, b) => b.keys.length - a.keys.length)
      .slice(0, LISTED.largest)
      .map((each) => {
        const { revision, timeMs = this.#shown.timeline.timeOf(revision), keys } = each;
        return { revision, timeMs, puts: 0, deletions: keys.length, ...this.placeOf(each) };
      });
  }
}

type State = DeletedKey["state"] | "present";

/** Returns false for what Kubernetes makes again by itself, and for what has a substitute. */
const isCounted = ({ etcdPrefix }: Deletion, { isEssential }: DeletedKey, state: State | undefined): boolean =>
  isEssential || (etcdPrefix === undefined && state !== "replaced");

export function deletionCalls(shown: Shown, finder: DeletionFinder, connect: () => Promise<Connected>) {
  const isStored = shown.source.about.kind !== "cluster";

  /** Looks up a few keys, which is cheaper than a new search, and works for a user who may not list all. */
  async function statesInCluster(keys: readonly DeletedKey[]): Promise<State[]> {
    const names = keys.map(({ key }) => key);
    const responses = await new Transactions(await connect()).forKeys("read", names, (part) => ({
      success: part.map((key) => ({ request: { kind: "requestRange" as const, value: { key, countOnly: true } } })),
    }));
    return keys.map(({ state }, at) => {
      const { response } = responses[at] ?? {};
      if (response?.kind !== "responseRange" || response.value.count === 0) return "missing";
      return state === "missing" ? "present" : state;
    });
  }

  async function described(entry: Deletion, part: number, checksCluster: boolean, isCurrent: boolean) {
    const { id, revision, lastRevision, summary, isRoutine, isCut, isUndated, keys } = entry;
    // A backup has keys that the user may not read in the cluster.
    const live = checksCluster
      ? await statesInCluster(keys).catch((error: unknown) => (isDenied(error) ? undefined : Promise.reject(error)))
      : undefined;
    const states = live ?? keys.map(({ state }): State => state);
    const count = (wanted: State): number =>
      keys.filter(({ isEssential }, at) => isEssential && states[at] === wanted).length;
    const counts = { missing: count("missing"), terminating: count("terminating"), replaced: count("replaced") };
    // A key that was put again is back, whatever its value. A new Kubernetes object is not the one that was deleted.
    const isAccident = counts.missing + counts.terminating + (entry.etcdPrefix ? counts.replaced : 0) > 0;
    // A key whose lease has ended raises no alarm, but nothing takes its place either.
    counts.missing += keys.filter(
      (each, at) => !each.isEssential && states[at] === "missing" && isCounted(entry, each, "missing"),
    ).length;
    const timeMs = entry.timeMs ?? shown.timeline.timeOf(revision);
    const head = {
      id,
      revision,
      lastRevision,
      timeMs,
      summary,
      isRoutine,
      isCut,
      isUndated,
      counts,
      isAccident,
      keyCount: keys.length,
    };
    const where = { ...finder.placeOf(entry), part, chain: entry.part.about.chain };
    return { states, head: { ...head, ...where, isCurrent: isCurrent || live !== undefined } };
  }

  const matcher = async (find: string | undefined) => {
    const filter = await openFilter({ match: find ? globOf(find, true) : undefined });
    return ({ key }: DeletedKey): boolean => filter.hasKey(key);
  };

  return {
    /** Lists the entries whose keys are missing or were replaced, newest first. A search by name lists routine ones too. */
    async deletions(request: ListRequest, signal: AbortSignal) {
      const search = searchOf(request);
      const found = await finder.find(search, signal);
      const matches = await matcher(request.find);
      const wanted = found.entries.filter(
        (each) => (search.includesRoutine || isOpen(each)) && each.keys.some(matches),
      );
      const isCurrent = !isStored || isCompared(found);
      let unchecked = !isStored || request.withCluster ? CHECKED_KEYS_MAX : 0;
      const entries = [];
      for (const entry of wanted.slice(0, LISTED.entries)) {
        // A key that has come back may have been deleted again, as by an undo.
        const isInDoubt = !isCurrent || entry.keys.some(({ state }) => state === "restored");
        const checksCluster = isInDoubt && entry.keys.length <= unchecked;
        if (checksCluster) unchecked -= entry.keys.length;
        entries.push((await described(entry, found.parts.indexOf(entry.part), checksCluster, isCurrent)).head);
      }
      const { firstRevision, lastRevision, routineKeys, omitsParts } = found;
      const searched = { firstRevision, lastRevision, earlierParts: found.parts.length - 1, omitsParts };
      // A comparison lists all keys of the cluster.
      const isCheap = isStored ? !isCurrent : lastRevision - firstRevision <= CHEAP_REVISIONS;
      return { entries, more: wanted.length - entries.length, ...searched, routineKeys, isCheap, isCurrent };
    },

    /** Describes one entry. The keys that Kubernetes would not make again come first. */
    async deletion(request: ListRequest & EntryId, signal: AbortSignal) {
      const { entry, found } = await finder.entry(request, request, signal);
      const checksCluster = (!isStored || request.withCluster === true) && entry.keys.length <= CHECKED_KEYS_MAX;
      const { head, states } = await described(entry, request.part ?? 0, checksCluster, !isStored || isCompared(found));
      const matches = await matcher(request.find);
      const all = entry.keys
        .map((each, at) => ({ ...each, state: states[at], isEssential: isCounted(entry, each, states[at]) }))
        .filter((_, at) => matches(entry.keys[at]!));
      const keys = all
        .toSorted((a, b) => Number(b.isEssential) - Number(a.isEssential))
        .slice(0, LISTED.keys)
        .map(({ key, state, stateRevision, isEssential }) => ({
          key: keyText(key),
          state,
          stateRevision,
          isEssential,
        }));
      return { ...head, keys, more: all.length - keys.length };
    },
  };
}
