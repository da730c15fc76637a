// What all rescues have in common: they write the keys that are missing, leave the others alone unless --replace names
// them, and end with a verdict.
import { createHash } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { badArgs, ERROR, ExitError, fromBytes, keyText, terminalText, toBytes } from "@etcd-ts/cli";
import {
  type Cluster,
  deletableVolumes,
  holdsOthers,
  judge,
  namedKeys,
  type Place,
  parseObjectName,
  type ReadSource,
  review,
  type Selection,
  stillTerminating,
  volumesAtRisk,
  volumeWarning,
} from "@etcd-ts/kubernetes";
import {
  type ChangeOptions,
  GROUP_KEYS,
  type Judging,
  makeChanges,
  type WantedKey,
  type WantedState,
} from "../../changes/index.ts";
import type { CommandContext, Connected } from "../../context.ts";
import { type KubernetesOptions, readCluster } from "./kubernetes.ts";
import { rescueUndoText } from "./undo.ts";
import { judgeKeys, verdictOn } from "./verdict.ts";

/** Time for the garbage collector to show whether it keeps the restored objects. */
const SETTLE_MS = 1_000;

export interface RestoreOptions extends KubernetesOptions {
  /** The values of --replace. */
  readonly replaced?: readonly string[] | undefined;
  readonly changes: ChangeOptions;
}

/** The objects of Kubernetes among the keys. */
export interface Objects {
  readonly cluster: Cluster;
  readonly prefix: string;
  readonly selection: Selection;
  /** The only namespace that holds them; else empty. */
  readonly namespace: string;
  readonly sourceRevision: number;
  readonly readSource: ReadSource | undefined;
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
  for (const line of volumeWarning(volumes, "claims are being deleted, or have been")) report(line);
}

export async function terminatingError(cluster: Cluster, place: Place): Promise<ExitError> {
  const volumes = place.resource === "namespaces" ? await deletableVolumes(cluster, place.prefix) : [];
  const own = volumes.filter(({ claim }) => claim.namespace === place.name).map(({ name }) => name);
  return new ExitError(ERROR, terminalText(stillTerminating(place, own)));
}

/** Returns the keys that --replace names by key, by folder, or by kind and name. @throws ExitError */
async function replacedKeys(
  given: readonly string[],
  keys: readonly string[],
  objects: Objects | undefined,
): Promise<Set<string>> {
  const found = new Set<string>();
  for (const text of given) {
    let named = keys.filter((key) => key === text || (text.endsWith("/") && key.startsWith(text)));
    if (named.length === 0 && objects && !text.startsWith("/")) {
      const names = [parseObjectName(text, { flag: "replace", needsName: false })];
      named = [...(await namedKeys(objects.cluster, objects.selection.objects, { flag: "replace", names }))];
    } else if (named.length === 0)
      throw badArgs(`--replace ${keyText(toBytes(text))} names nothing that would be restored`);
    for (const key of named) found.add(key);
  }
  return found;
}

/** @param keys not empty @throws ExitError */
export async function restoreKeys(
  context: CommandContext,
  connected: Connected,
  { keys, objects }: { readonly keys: readonly WantedKey[]; readonly objects: Objects | undefined },
  options: RestoreOptions,
): Promise<void> {
  const names = keys.map(({ key }) => fromBytes(key));
  const replaced = await replacedKeys(options.replaced ?? [], names, objects);
  const hash = keys.reduce((sum, { key, state }) => sum.update(key).update(state?.value ?? ""), createHash("sha256"));
  for (const key of replaced) hash.update(key);
  const wanted: WantedState = {
    id: `rescue ${hash.digest("hex")}`,
    readableKey: (keys[0] as WantedKey).key,
    keepsExisting: true,
    replaces: (key) => replaced.has(fromBytes(key)),
    *groups() {
      for (let at = 0; at < keys.length; at += GROUP_KEYS) yield keys.slice(at, at + GROUP_KEYS);
    },
    judge: async (run) => verdictOn(await judgeKeys(connected, keys, run), run),
  };
  const own = objects && (await forObjects(context, connected, { keys, replaced, ...objects }, options));
  await makeChanges(context, connected, { ...wanted, ...own }, options.changes);
}

async function forObjects(
  context: CommandContext,
  connected: Connected,
  objects: Objects & { readonly keys: readonly WantedKey[]; readonly replaced: ReadonlySet<string> },
  options: RestoreOptions,
): Promise<Partial<WantedState>> {
  const { selection, prefix, namespace, sourceRevision, readSource, keys, replaced } = objects;
  const { encryption, excluded, report } = options;
  const { target } = selection;
  const guarded = selection.objects.filter(
    ({ key, place }) => holdsOthers(place) || (key === target?.key && !replaced.has(key)),
  );
  for (const { place, isTerminating } of await objects.cluster.objects(guarded.map(({ key }) => key))) {
    if (isTerminating) throw await terminatingError(objects.cluster, place);
  }
  const found = { ...options, prefix };
  const selected = new Set(selection.objects.map(({ key }) => key));
  // Deleting one that has taken the place of another would leave neither.
  const overwritten = new Set([...replaced].filter((key) => objects.cluster.has(key)));
  const undone = new Set([...selected].filter((key) => !overwritten.has(key)));
  return {
    // Controllers write the status of an object all the time.
    ignoresUpdates: true,
    contentOf: (key, value) => encryption.opened(key, value),
    // Reading the source may have taken minutes.
    arrange: async (changes) =>
      review(changes(), {
        cluster: await readCluster(connected, found),
        excluded,
        report,
        selection,
        readSource,
        sourceRevision,
      }),
    undoText: (before) =>
      rescueUndoText(context, connected, { ...found, namespace, before, keys: undone, replaced: overwritten }),
    async judge(run) {
      const isWritten = (key: string): boolean => run.written.has(key);
      if (!run.isDryRun && selection.objects.some(({ key, owners }) => owners.length > 0 && isWritten(key)))
        await delay(SETTLE_MS);
      const judged = await judge(await readCluster(connected, found), {
        objects: selection.objects.filter(({ key }) => !run.excluded.has(key)),
        exact: new Set(target && target.place.resource !== "namespaces" ? [target.key] : []),
        isDryRun: run.isDryRun,
        sourceRevision,
        isWritten,
      });
      const others = await judgeKeys(
        connected,
        keys.filter(({ key }) => !selected.has(fromBytes(key))),
        run,
      );
      return verdictOn([...judged, ...others], run, objects.failureAfter?.(run));
    },
  };
}
