// The entries of `etcdctl deletions`, for the Time view.
import { commonLength, keyText } from "@etcd-ts/cli";
import type { Encryption } from "@etcd-ts/kubernetes";
import { type DeletedKey, type Deletion, type Deletions, findDeletions, isOpen } from "@etcd-ts/sources/deletions";
import { openFilter } from "@etcd-ts/sources";
import { prefixRange } from "../../args/keys.ts";
import { Transactions } from "../../changes/index.ts";
import type { Connected } from "../../context.ts";
import { globOf } from "./key-calls.ts";
import type { Reach, Shown } from "./source.ts";

/** The search begins this much earlier than the list, so that the oldest entry has its beginning. */
const LEAD_REVISIONS = 1_000;
/** A search of so few revisions may be repeated unasked. */
const CHEAP_REVISIONS = 2_000;
const LISTED = { entries: 50, largest: 8, keys: 200 };
/** Number of keys that one answer looks up in the live cluster. */
const CHECKED_KEYS_MAX = 10_000;

interface FinderOptions {
  readonly root: Uint8Array;
  readonly separator: Uint8Array;
  readonly encryption: Encryption;
  readonly reach: Reach;
}

interface Search {
  /** All of the history, and not only its latest part. */
  readonly isWhole?: boolean;
  readonly includesRoutine?: boolean;
}

interface ListRequest extends Search {
  /** A part of a key's name, or a glob. */
  readonly find?: string | undefined;
  readonly withCluster?: boolean;
}

/** Searches the shown source, and keeps the latest result. */
export class DeletionFinder {
  readonly #shown: Shown;
  readonly #options: FinderOptions;
  #latest: { readonly id: string; readonly found: Deletions } | undefined;

  constructor(shown: Shown, options: FinderOptions) {
    this.#shown = shown;
    this.#options = options;
  }

  async find({ isWhole = false, includesRoutine = false }: Search, signal: AbortSignal): Promise<Deletions> {
    const { root, encryption, reach } = this.#options;
    const { revision } = await this.#shown.poll({ cursor: 0 }, signal);
    const start = isWhole ? 1 : revision - (await this.#shown.recentRevisions());
    // After the chart's own reading, so that the two share one snapshot of a cluster.
    const oldest = await reach(start, signal);
    const id = `${isWhole} ${includesRoutine} ${oldest} ${revision}`;
    if (this.#latest?.id === id) return this.#latest.found;
    const request = { span: prefixRange(root), encryption, includesRoutine, from: start - LEAD_REVISIONS, signal };
    const all = await findDeletions(this.#shown.source, request);
    const isCut = all.firstRevision > oldest + 1;
    const entries = all.entries.filter((each) => !isCut || each.lastRevision > start);
    const found = { ...all, entries, firstRevision: isCut ? start + 1 : all.firstRevision };
    this.#latest = { id, found };
    return found;
  }

  /** Returns the entry as the page has listed it. */
  async entry(revision: number, search: Search, signal: AbortSignal): Promise<Deletion> {
    const among = (found: Deletions | undefined) => found?.entries.find((each) => each.revision === revision);
    const entry = among(this.#latest?.found) ?? among(await this.find(search, signal));
    if (entry) return entry;
    throw new Error(`no deletion begins at revision ${revision} in the history that was searched`);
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
    const { entries } = await this.find({ isWhole }, signal);
    return entries
      .filter(({ revision }) => revision > from && revision <= to)
      .toSorted((a, b) => b.keys.length - a.keys.length)
      .slice(0, LISTED.largest)
      .map((each) => {
        const { revision, timeMs = this.#shown.timeline.timeOf(revision), keys } = each;
        return { revision, timeMs, puts: 0, deletions: keys.length, ...this.placeOf(each) };
      });
  }
}

type State = DeletedKey["state"] | "present";

export function deletionCalls(shown: Shown, finder: DeletionFinder, connect: () => Promise<Connected>) {
  const isStored = shown.source.about.kind !== "cluster";

  /** A backup does not know what has happened since its end. */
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

  async function described(entry: Deletion, checksCluster: boolean) {
    const { revision, lastRevision, summary, isRoutine, isCompacted, keys } = entry;
    const states = checksCluster ? await statesInCluster(keys) : keys.map(({ state }): State => state);
    const count = (wanted: State): number =>
      keys.filter(({ isEssential }, at) => isEssential && states[at] === wanted).length;
    const counts = { missing: count("missing"), terminating: count("terminating"), replaced: count("replaced") };
    const timeMs = entry.timeMs ?? shown.timeline.timeOf(revision);
    const head = { revision, lastRevision, timeMs, summary, isRoutine, isCompacted, counts, keyCount: keys.length };
    return { states, head: { ...head, ...finder.placeOf(entry), isCurrent: !isStored || checksCluster } };
  }

  const matcher = async (find: string | undefined) => {
    const filter = await openFilter({ match: find ? globOf(find, true) : undefined });
    return ({ key }: DeletedKey): boolean => filter.hasKey(key);
  };

  return {
    /** Lists the entries whose keys are missing or were replaced, newest first. A search by name lists routine ones too. */
    async deletions(request: ListRequest, signal: AbortSignal) {
      const includesRoutine = request.includesRoutine === true || Boolean(request.find);
      const found = await finder.find({ ...request, includesRoutine }, signal);
      const matches = await matcher(request.find);
      const wanted = found.entries.filter((each) => (includesRoutine || isOpen(each)) && each.keys.some(matches));
      let unchecked = isStored && request.withCluster ? CHECKED_KEYS_MAX : 0;
      const entries = [];
      for (const entry of wanted.slice(0, LISTED.entries)) {
        const checksCluster = entry.keys.length <= unchecked;
        if (checksCluster) unchecked -= entry.keys.length;
        entries.push((await described(entry, checksCluster)).head);
      }
      const { firstRevision, lastRevision, routineKeys } = found;
      const isCheap = isStored || lastRevision - firstRevision <= CHEAP_REVISIONS;
      return { entries, more: wanted.length - entries.length, firstRevision, lastRevision, routineKeys, isCheap };
    },

    /** Describes one entry. The keys that Kubernetes would not make again come first. */
    async deletion(request: ListRequest & { readonly revision: number }, signal: AbortSignal) {
      const includesRoutine = request.includesRoutine === true || Boolean(request.find);
      const entry = await finder.entry(request.revision, { ...request, includesRoutine }, signal);
      const checksCluster = (!isStored || request.withCluster === true) && entry.keys.length <= CHECKED_KEYS_MAX;
      const { head, states } = await described(entry, checksCluster);
      const matches = await matcher(request.find);
      const all = entry.keys
        .map((each, at) => ({ ...each, state: states[at] }))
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
