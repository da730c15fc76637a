// What all rescues have in common: they write the keys that are missing, leave the others alone unless --replace names
// them, and end with a verdict.
import { createHash } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { badArgs, ERROR, ExitError, fromBytes, keyText, terminalText, toBytes } from "@etcd-ts/cli";
import {
  type Cluster,
  holdsOthers,
  judge,
  namedKeys,
  type Place,
  parseObjectName,
  placeText,
  review,
  type Selection,
  stillTerminating,
  volumesAtRisk,
  volumeWarning,
  withContents,
} from "@etcd-ts/kubernetes";
import { KeySpool } from "@etcd-ts/sources";
import {
  type HeldState,
  inGroups,
  type Judging,
  type Verdict,
  type WantedKey,
  type WantedState,
} from "../changes/wanted.ts";
import type { Connection } from "../connection.ts";
import type { Deletion } from "../losses/entry.ts";
import { judgeKeys, keysVerdict } from "./judge.ts";
import { aboutSource, type OpenSource, type SourceOptions, snapshotAdvice } from "./keys.ts";
import { type KubernetesOptions, readCluster } from "./kubernetes.ts";
import { splitNamed } from "./named-keys.ts";
import { rescueUndoText } from "./undo.ts";

/** Time for the garbage collector to show whether it keeps the restored objects. */
const SETTLE_MS = 1_000;
/** A Pod keeps what it has got from these at its start. */
const USED_BY_PODS = new Set(["configmaps", "persistentvolumeclaims", "secrets", "serviceaccounts"]);

export interface RestoreOptions extends SourceOptions {
  /** The values of --replace. */
  readonly replaced?: readonly string[] | undefined;
  /** Opens the cluster's own history. */
  readonly openHistory: OpenSource;
  /** Returns the command that restores entries. */
  commandOf(entries: readonly Deletion[]): string;
}

export interface Lost extends Pick<Verdict, "cutAtRevision" | "adjacent"> {
  /** Not empty. */
  readonly keys: readonly WantedKey[];
  readonly objects: Objects | undefined;
  /** The keys that --exclude has taken out. The --replace of a printed command may still name them. */
  readonly unwanted?: ReadonlySet<string>;
}

/** The objects of Kubernetes among the keys. */
export interface Objects {
  readonly cluster: Cluster;
  readonly prefix: string;
  readonly selection: Selection;
  /** The only namespace that holds them; else empty. */
  readonly namespace: string;
  readonly sourceRevision: number;
  /** The objects that --exclude names, if that flag may also name keys. */
  readonly excluded?: KubernetesOptions["excluded"];
  /** The keys that keep an entry of `deletions` listed until they are back. */
  readonly essential?: ReadonlySet<string>;
  /** The keys that were only terminating. For these, --replace does no more than take the deletion back. */
  readonly held?: readonly string[];
  /** Returns why the request is not fulfilled, although all keys may be back. */
  failureAfter?(run: Judging): string | undefined;
}

/** Names the volumes whose disks are about to be destroyed. @param namespaces undefined for all */
export async function warnOfVolumes(
  cluster: Cluster,
  prefix: string,
  namespaces: ReadonlySet<string> | undefined,
  report: KubernetesOptions["report"],
): Promise<void> {
  const volumes = await volumesAtRisk(cluster, prefix, namespaces);
  for (const line of volumeWarning(volumes)) report(line);
}

export async function terminatingError(cluster: Cluster, place: Place, options: RestoreOptions): Promise<ExitError> {
  if (!options.openSource && holdsOthers(place)) options.report(snapshotAdvice(options.program));
  return new ExitError(ERROR, terminalText(await stillTerminating(cluster, place)));
}

/** Parses a value of a flag that names no key or folder. @throws ExitError */
export function objectNamedBy(flag: string, text: string, hasObjects: boolean): ReturnType<typeof parseObjectName> {
  if (hasObjects && !text.startsWith("/")) return parseObjectName(text, { flag, needsName: false });
  throw badArgs(`--${flag} ${keyText(toBytes(text))} names nothing that would be restored`);
}

/** Returns the keys that a flag names by key, by folder, or by kind and name. @throws ExitError */
export async function keysNamedBy(
  flag: "replace" | "only",
  given: readonly string[],
  keys: readonly string[],
  objects: Objects | undefined,
): Promise<Set<string>> {
  const { named, others } = splitNamed(given, keys);
  const names = others.map((text) => objectNamedBy(flag, text, objects !== undefined));
  if (!objects || names.length === 0) return named;
  const all = objects.selection.objects;
  const rootKeys = await namedKeys(objects.cluster, all, { flag, names });
  const roots = all.filter(({ key }) => rootKeys.has(key));
  for (const { key } of flag === "only" ? withContents(roots, all) : roots) named.add(key);
  return named;
}

/** @param find reads the keys from their source, and keeps their values in the spool @throws ExitError */
export async function restoredState(
  connection: Connection,
  options: RestoreOptions,
  find: (spool: KeySpool) => Promise<Lost>,
): Promise<HeldState> {
  const spool = new KeySpool();
  try {
    const { keys, objects, unwanted = [], ...notes } = await find(spool);
    const names = keys.map(({ key }) => fromBytes(key));
    const replaced = await keysNamedBy("replace", options.replaced ?? [], [...names, ...unwanted], objects);
    for (const key of unwanted) replaced.delete(key);
    const hash = keys.reduce((sum, { key, state }) => sum.update(key).update(state?.value ?? ""), createHash("sha256"));
    for (const key of replaced) hash.update(key);
    for (const { key, isTerminating } of (await objects?.cluster.objects(objects.held ?? [])) ?? [])
      if (!isTerminating) replaced.delete(key);
    const own = objects && (await forObjects(connection, { keys, replaced, ...objects }, options));
    const judge = own?.judge ?? (async (run: Judging) => keysVerdict(await judgeKeys(connection, keys, run)));
    return {
      id: `rescue ${hash.digest("hex")}`,
      readableKey: (keys[0] as WantedKey).key,
      keepsExisting: true,
      replaces: (key) => replaced.has(fromBytes(key)),
      groups: () => inGroups(keys),
      ...own,
      judge: async (run) => ({ ...(await judge(run)), ...notes }),
      [Symbol.dispose]: () => spool[Symbol.dispose](),
    };
  } catch (error) {
    spool[Symbol.dispose]();
    throw error;
  }
}

async function forObjects(
  connection: Connection,
  objects: Objects & { readonly keys: readonly WantedKey[]; readonly replaced: ReadonlySet<string> },
  options: RestoreOptions,
): Promise<Partial<WantedState>> {
  const { selection, prefix, namespace, sourceRevision, keys, replaced } = objects;
  const { encryption, report } = options;
  const { excluded = options.excluded } = objects;
  const { target } = selection;
  const guarded = selection.objects.filter(
    ({ key, place }) => holdsOthers(place) || (key === target?.key && !replaced.has(key)),
  );
  const stuck = (await objects.cluster.objects(guarded.map(({ key }) => key))).filter((each) => each.isTerminating);
  const isHeld = ({ key, place }: Selection["objects"][number]): boolean =>
    stuck.some((holder) => holder.key === key || [place.namespace, place.resource].includes(holder.place.name));
  // The checks leave out what a stuck object holds, if there is anything else.
  const blocking = target || selection.objects.every(isHeld) ? stuck[0] : stuck.find(({ key }) => replaced.has(key));
  if (blocking) throw await terminatingError(objects.cluster, blocking.place, options);
  const found = { ...options, prefix };
  const selected = new Set(selection.objects.map(({ key }) => key));
  // Deleting one that has taken the place of another would leave neither.
  const overwritten = new Set([...replaced].filter((key) => objects.cluster.has(key)));
  const oldUids = new Set(selection.objects.flatMap(({ uid }) => uid || []));
  const substitutes = (await objects.cluster.objects([...overwritten])).filter(
    ({ uid, place }) => !oldUids.has(uid) && USED_BY_PODS.has(place.resource),
  );
  const undone = new Set([...selected].filter((key) => !overwritten.has(key)));
  return {
    // Controllers write the status of an object all the time.
    ignoresUpdates: true,
    contentOf: (key, value) => encryption.opened(key, value),
    // Reading the source may have taken minutes.
    arrange: async (changes) =>
      review(changes(), {
        cluster: await readCluster(connection, found),
        excluded,
        report,
        selection,
        ...aboutSource(options, sourceRevision),
        sourceRevision,
      }),
    undoText: (before) =>
      rescueUndoText(connection, { ...found, namespace, before, keys: undone, replaced: overwritten }),
    async judge(run) {
      const isWritten = (key: string): boolean => run.written.has(key);
      if (!run.isDryRun && selection.objects.some(({ key, owners }) => owners.length > 0 && isWritten(key)))
        await delay(SETTLE_MS);
      const judged = await judge(await readCluster(connection, found), {
        objects: selection.objects.filter(({ key }) => !run.excluded.has(key)),
        exact: new Set(target && target.place.resource !== "namespaces" ? [target.key] : []),
        essential: objects.essential,
        isDryRun: run.isDryRun,
        sourceRevision,
        isWritten,
      });
      const others = await judgeKeys(
        connection,
        keys.filter(({ key }) => !selected.has(fromBytes(key))),
        run,
      );
      const displaced = substitutes.filter(({ key }) => isWritten(key)).map(({ place }) => placeText(place));
      return { keys: [...judged, ...others], displaced, problem: objects.failureAfter?.(run) };
    },
  };
}
