// `revert --deletion`: the keys of entries of `deletions`, each as it was before its accident touched it.
import { ERROR, ExitError, fromBytes, keyText, mapBounded, toBytes } from "@etcd-ts/cli";
import { DEFAULT_PREFIX, groupBy, listText, scopeOf, select } from "@etcd-ts/kubernetes";
import type { KeySpan, Revisions, Source } from "@etcd-ts/sources";
import { Transactions } from "../changes/transactions.ts";
import type { HeldState, WantedKey } from "../changes/wanted.ts";
import type { Connection } from "../connection.ts";
import { readsAtOnce } from "../limits.ts";
import { liveCluster } from "../losses/comparison.ts";
import { adjacentGroups, type DeletedKey, type Deletion, diskWarnings, encryptionWarning } from "../losses/entry.ts";
import { findDeletions } from "../losses/find.ts";
import { runSummary } from "../losses/runs.ts";
import { DELIBERATE_NOTE, historyAdvice } from "../losses/undated.ts";
import { readCluster } from "./kubernetes.ts";
import { splitNamed } from "./named-keys.ts";
import { statesOf } from "./rescued-keys.ts";
import { keysNamedBy, type Lost, objectNamedBy, type RestoreOptions, restoredState, warnOfVolumes } from "./restore.ts";
import type { Deletions } from "../losses/request.ts";

/** The garbage collector usually deletes an owner's dependents within this many revisions. */
const COLLECTED_REVISIONS_MAX = 1_000;

interface DeletionOptions extends RestoreOptions {
  /** The IDs of the entries. A revision alone stands for all entries that have it. */
  readonly ids: readonly string[];
  /** The values of --only. */
  readonly only?: readonly string[] | undefined;
  /** The values of --exclude: keys, folders or objects. */
  readonly except?: readonly string[] | undefined;
  /** The entries of the source, if the caller has searched it already. */
  readonly found?: Pick<Deletions, "entries" | "firstRevision" | "compared">;
  /** The command that lists the deletions in the cluster's own history. */
  readonly historyCommand: string;
  readonly isRoutine?: boolean | undefined;
  /** The keys among which the entries were found. */
  readonly span: KeySpan;
  /** The time from which a repository was searched. */
  readonly sinceMs?: number | undefined;
}

/** @throws ExitError */
export function deletedKeys(connection: Connection, options: DeletionOptions): Promise<HeldState> {
  const { span, encryption, prefix: etcdPrefix, sinceMs, isRoutine = false, openSource, report } = options;
  return restoredState(connection, options, async (spool) => {
    await using source = await (openSource?.() ?? options.openHistory(span));
    const cluster = openSource && (() => liveCluster(connection, span));
    const revisions = options.ids.map((id) => Number.parseInt(id, 10));
    const request = {
      span,
      encryption,
      etcdPrefix,
      sinceMs,
      includesRoutine: isRoutine,
      cluster,
      takesAnyCluster: true,
      wantsGap: ({ first, last }: Revisions) => revisions.some((each) => first <= each && each <= last + 1),
      isEnough: (entries: readonly Deletion[]) =>
        options.ids.every((id) => entries.some((each) => each.isRoutine === isRoutine && isNamed(each, id))),
    };
    const found = options.found ?? (await findDeletions(source, request));
    const chosen = options.ids
      .flatMap((id) => entriesOf(id, source, found, isRoutine))
      .sort((a, b) => a.revision - b.revision);
    const advice = await historyAdvice(connection, { ...found, entries: chosen }, options.historyCommand);
    if (advice) report(advice);
    for (const { summary, revision, isUndated, isInGap, part } of chosen) {
      const end = isInGap ? `as at revision ${revision - 1}` : `as at the end of ${part.about.name}`;
      report(`Restoring ${summary}, ${isUndated ? end : `as before revision ${revision}`}.`);
    }
    if (chosen.some(({ isUndated }) => isUndated)) report(`This ${DELIBERATE_NOTE}`);
    const isNearby = (other: Deletion): boolean =>
      !chosen.some(({ id }) => id === other.id) &&
      chosen.some(
        ({ etcdPrefix, revision, lastRevision }) =>
          etcdPrefix && other.lastRevision >= revision && other.revision <= lastRevision + COLLECTED_REVISIONS_MAX,
      );
    for (const line of [encryptionWarning(found.entries.filter(isNearby)), ...diskWarnings(chosen)])
      if (line) report(line);

    // A key that several entries have gets its state from before the first.
    const names = new Map<string, DeletedKey>();
    const keys: WantedKey[] = [];
    for (const { part, keys: own } of chosen) {
      const fresh = own.filter(({ key, disk }) => disk !== "destroyed" && !names.has(fromBytes(key)));
      for (const each of fresh) names.set(fromBytes(each.key), each);
      const groups = [...groupBy(fresh, ({ stateRevision }) => stateRevision)];
      const states = await mapBounded(groups, readsAtOnce(part), ([revision, same]) => {
        const listed = same.map(({ key }) => key);
        // The source begins after their deletion has begun.
        const unmarksWith = same.some((each) => each.revision <= revision) ? encryption : undefined;
        return statesOf(part, listed, revision, { spool, unmarksWith });
      });
      for (const each of states.flat()) keys.push(each);
    }
    if (keys.length === 0) throw new ExitError(ERROR, "that deletion has no key that can be restored");
    const isChosen = (entry: Deletion): boolean =>
      chosen.some(({ id, part }) => id === entry.id && part === entry.part);
    const near = adjacentGroups([
      ...found.entries.filter((each) => !isChosen(each)),
      ...chosen.map((each) => ({ ...each, missing: 1 })),
    ]);
    const neighbours = near.flatMap((group) => (group.some(isChosen) ? group.filter((each) => !isChosen(each)) : []));
    const lost = await withObjects(connection, { chosen, names: [...names.values()], keys }, options);
    const wanted = new Set(lost.keys.map(({ key }) => fromBytes(key)));
    const adjacent = [];
    for (const entry of neighbours) {
      const summary = await missingSummary(entry, wanted, options.found && connection);
      if (summary) adjacent.push({ id: entry.id, summary, command: options.commandOf([entry]) });
    }
    return {
      ...lost,
      cutAtRevision: (await chosen.find(({ isCut }) => isCut)?.part.revisions())?.first,
      adjacent,
    };
  });
}

/**
 * Describes what is not back of an entry; undefined if all is.
 * @param wanted the keys of this run, which its own verdict covers
 * @param connection is asked for the keys that have come back since the entry was found
 */
async function missingSummary(
  entry: Deletion,
  wanted: ReadonlySet<string>,
  connection: Connection | undefined,
): Promise<string | undefined> {
  const counted = entry.keys.filter(({ isEssential }) => isEssential);
  const open = counted.filter(({ key, state }) => state !== "restored" && !wanted.has(fromBytes(key)));
  const names = open.map(({ key }) => key);
  const count = (key: Uint8Array) => ({ request: { kind: "requestRange" as const, value: { key, countOnly: true } } });
  // If the keys cannot be read, the states of the search stand.
  const responses = connection
    ? await new Transactions(connection)
        .forKeys("read", names, (part) => ({ success: part.map(count) }))
        .catch(() => [])
    : [];
  const left = open.filter(({ state }, at) => {
    const response = responses[at]?.response;
    return state !== "missing" || response?.kind !== "responseRange" || response.value.count === 0;
  });

  if (left.length === 0) return undefined;
  if (left.length === counted.length) return entry.summary;
  if (entry.etcdPrefix) return `${left.length} of the keys of ${entry.summary}`;
  return runSummary(
    left.map(({ key }) => fromBytes(key)),
    (name) => keyText(toBytes(name)),
  );
}

const isNamed = (entry: Deletion, id: string): boolean =>
  entry.id === id || (entry.isUndated && String(entry.revision) === id);

/** A revision within an entry selects the rest of it. @throws ExitError */
function entriesOf(
  id: string,
  { about }: Source,
  { entries, firstRevision }: NonNullable<DeletionOptions["found"]>,
  isRoutine: boolean,
): Deletion[] {
  const revision = Number.parseInt(id, 10);
  const ofKind = entries.filter((each) => each.isRoutine === isRoutine);
  const named = ofKind.filter((each) => isNamed(each, id));
  // The parts of a backup may have the same revisions.
  if (named[0]) return named.filter(({ part }) => part === named[0]?.part);
  const around = ofKind.find(({ keys }) => keys.some((each) => String(each.revision) === id));
  if (around) {
    const keys = around.keys.filter((each) => each.revision >= revision);
    return [{ ...around, revision, keys, isCut: false, summary: `${keys.length} of the keys of ${around.summary}` }];
  }
  const again = "run etcdctl deletions, and use the whole command that it prints";
  if (revision < firstRevision) {
    const cause = about.kind === "repository" ? `is not in ${about.name}` : `has been compacted in ${about.name}`;
    const advice = `use --from with a backup or snapshot that has it, or for what is left, ${again}`;
    throw new ExitError(ERROR, `the state before revision ${revision} ${cause}: ${advice}`);
  }
  const within = ofKind.find((each) => each.revision < revision && revision <= each.lastRevision);
  const advice = within
    ? `it is within ${within.summary}, which is --deletion=${within.id}`
    : `${again}; a routine deletion needs --routine`;
  throw new ExitError(ERROR, `no deletion begins at revision ${keyText(Buffer.from(id))} in ${about.name}: ${advice}`);
}

/** Applies --only and --exclude, and adds what the checks of Kubernetes need if there are objects among the keys. */
async function withObjects(
  connection: Connection,
  {
    chosen,
    names,
    keys,
  }: {
    readonly chosen: readonly Deletion[];
    readonly names: readonly DeletedKey[];
    readonly keys: readonly WantedKey[];
  },
  options: DeletionOptions,
): Promise<Lost> {
  const own = names.filter(({ namespace }) => namespace !== undefined);
  const prefix = options.prefix ?? chosen.find(({ etcdPrefix }) => etcdPrefix)?.etcdPrefix;
  const cluster = own[0] && (await readCluster(connection, { ...options, prefix }, fromBytes(own[0].key)));
  const sourceRevision = names.reduce((least, each) => Math.min(least, each.stateRevision), Number.POSITIVE_INFINITY);
  const objectsOf = (wanted: readonly WantedKey[]): Lost["objects"] => {
    if (!cluster) return undefined;
    const selection = select(cluster, undefined, wanted);
    const namespaces = new Set(selection.objects.map(({ place }) => scopeOf(place)));
    const [namespace = ""] = namespaces.size === 1 ? namespaces : [];
    return { cluster, prefix: prefix ?? DEFAULT_PREFIX, selection, namespace, sourceRevision };
  };
  const { only = [], except = [] } = options;
  const all = keys.map(({ key }) => fromBytes(key));
  const part = only.length > 0 ? await keysNamedBy("only", only, all, objectsOf(keys)) : undefined;
  if (part) options.report(`--only selects ${part.size} of those ${keys.length} keys.`);
  if (part?.size === 0) throw new ExitError(ERROR, `--only ${listText(only)} names nothing that would be restored`);
  const { named: unwanted, others } = splitNamed(except, all);
  // A key that --only names itself is not left out with its folder.
  for (const name of only) if (!except.includes(name)) unwanted.delete(name);
  // A script may exclude the same kinds from every entry, even from one without objects.
  const excluded = others.map((text) => objectNamedBy("exclude", text, cluster !== undefined || !text.endsWith("/")));
  if (!cluster && others.length > 0)
    options.report(`Warning: --exclude ${keyText(Buffer.from(listText(others)))} names none of these keys`);
  const wanted = keys.filter(({ key }) => (part?.has(fromBytes(key)) ?? true) && !unwanted.has(fromBytes(key)));
  if (wanted.length === 0) throw new ExitError(ERROR, "--exclude leaves nothing to restore");
  if (!part && unwanted.size > 0) options.report(`--exclude leaves out ${unwanted.size} of those ${keys.length} keys.`);
  const objects = objectsOf(wanted);
  if (!objects) return { keys: wanted, objects, unwanted };
  await warnOfVolumes(
    objects.cluster,
    objects.prefix,
    new Set(own.map(({ namespace = "" }) => namespace)),
    options.report,
  );
  const selected = new Set(objects.selection.objects.map(({ key }) => key));
  const leftOut = new Set(own.map(({ key }) => fromBytes(key)).filter((key) => !selected.has(key)));
  const left = wanted.filter(({ key }) => !leftOut.has(fromBytes(key)));
  if (left.length === 0) throw new ExitError(ERROR, "all of those objects were already being deleted");
  const held = own.filter(({ isHeld, isTakenBack }) => isHeld || isTakenBack).map(({ key }) => fromBytes(key));
  const counted = options.isRoutine ? [] : chosen.flatMap(({ keys }) => keys.filter(({ isEssential }) => isEssential));
  const essential = new Set(counted.map(({ key }) => fromBytes(key)));
  const isWhole = wanted.length === keys.length && excluded.length === 0;
  const lacksDisk = isWhole && counted.some(({ disk, state }) => disk === "destroyed" && state !== "restored");
  const failureAfter = () => (lacksDisk ? "the volumes whose disks have been destroyed are not back" : undefined);
  return { keys: left, unwanted, objects: { ...objects, excluded, held, essential, failureAfter } };
}
