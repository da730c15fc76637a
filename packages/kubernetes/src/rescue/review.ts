// Examines changes to the keys of Kubernetes before any is written: refuses what would do harm, and says in which order
// and with which values to write the rest.
import { badArgs, ERROR, ExitError, fromBytes, terminalText } from "@etcd-ts/cli";
import { withOwners } from "../encode.ts";
import { encrypt } from "../encryption.ts";
import { isApiServerValue, placeText, shortName } from "../keys.ts";
import { nameAndGroup, type ObjectName, pluralOf } from "../kinds.ts";
import type { KubernetesObject } from "../values.ts";
import { checkDefinitions, checkNamespaces, checkVolumes } from "./checks.ts";
import type { Cluster } from "./cluster.ts";
import { awaitCollector } from "./collector.ts";
import { chooseKeys } from "./encryption-check.ts";
import { type Edit, Outcome } from "./outcome.ts";
import { dropOrphans, missingOwners, ownersEdit, stagesOf } from "./owners.ts";
import type { Selection } from "./select.ts";
import { reserveForServices } from "./services.ts";
import { describe, listText, OwnerIndex, type Stored, withDependents } from "./stored.ts";

/** Time for the caches of the garbage collector and the controllers to see one stage before the next begins. */
const STAGE_PAUSE_MS = 1_000;
/** Maximum number of reasons that a refusal lists. */
const PROBLEMS_MAX = 50;

/** A put or, without a value, a delete. */
export interface KeyChange {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}

export interface ReviewOptions {
  readonly cluster: Cluster;
  readonly excluded: readonly ObjectName[];
  /** Called with each warning, and with each reason if there are several to refuse. */
  readonly report: (line: string) => void;
  /** Undefined for a plain revert of keys. */
  readonly selection?: Selection | undefined;
}

/** How to make changes that depend on each other. */
export interface Arrangement {
  /** Lower stages are written first; undefined leaves a key out. */
  stageOf(key: Uint8Array): number | undefined;
  /** Returns what to write in place of a wanted value. */
  valueFor(key: Uint8Array, value: Uint8Array): Uint8Array;
  /** Waits until the cluster is ready. Called after the confirmation, before all writes. @throws to stop the run */
  prepare(signal: AbortSignal): Promise<void>;
  /** Time between two stages. */
  readonly pauseMs: number;
  /** Made before the first stage, and after the last. */
  readonly before: readonly Edit[];
  readonly after: readonly Edit[];
}

/** @throws ExitError if there is a reason to refuse */
export async function review(changes: Iterable<KeyChange>, options: ReviewOptions): Promise<Arrangement> {
  const { cluster, selection } = options;
  const { encryption } = cluster;
  const outcome = new Outcome(cluster);
  for (const change of changes) {
    const key = fromBytes(change.key);
    const place = cluster.placeOf(key);
    const stored =
      place && change.value && isApiServerValue(change.value) && describe(key, place, change.value, encryption);
    if (stored) outcome.puts.set(key, stored);
    else if (place && !change.value) outcome.deletes.add(key);
  }
  const planned = new Set([...outcome.puts.keys(), ...outcome.deletes]);
  await exclude(outcome, options);
  await dropOrphans(outcome, (object) => !selection || object.key === selection.target.key);
  await checkNamespaces(outcome);
  await checkDefinitions(outcome);
  await checkVolumes(outcome);
  const before = await reserveForServices(outcome);
  const keys = await chooseKeys(outcome);
  refuse(outcome.problems, options.report);

  const stages = stagesOf(outcome, selection !== undefined);
  const index = new OwnerIndex(outcome.puts.values());
  /** An object is written without the owners that do not exist yet, and gets them back at the end. */
  const laterOwners = (object: Stored): KubernetesObject[] =>
    object.owners.filter((reference) => {
      const owner = index.find(object, reference);
      return owner && !cluster.has(owner.key) && (stages.get(owner) ?? 0) >= (stages.get(object) ?? 0);
    });
  const after = [...outcome.puts.values()].flatMap((object) =>
    laterOwners(object).length > 0 ? ownersEdit(cluster, object, laterOwners(object)) : [],
  );
  if (selection) after.push(...(await examineExisting(outcome, selection)));

  const stageOf: Arrangement["stageOf"] = (key) => {
    const name = fromBytes(key);
    if (outcome.replaced.has(name) || (planned.has(name) && !outcome.isChanged(name))) return undefined;
    return stages.get(outcome.puts.get(name) as Stored) ?? 0;
  };
  const valueFor: Arrangement["valueFor"] = (key, value) => {
    const object = outcome.puts.get(fromBytes(key));
    const opened = object && encryption.open(key, value);
    if (!object || !opened) return value;
    const later = laterOwners(object);
    const owners = object.owners.filter((each) => !later.includes(each));
    const plain = later.length > 0 ? withOwners(opened.plain, owners) : opened.plain;
    return encrypt(keys.get(object) ?? opened.by, key, plain);
  };
  for (const line of [...(selection?.warnings ?? []), ...outcome.warnings])
    options.report(`Warning: ${terminalText(line)}`);
  const prepare: Arrangement["prepare"] = (signal) =>
    awaitCollector(outcome, { selected: selection?.objects ?? [], report: options.report, signal });
  return { prepare, stageOf, valueFor, pauseMs: STAGE_PAUSE_MS, before, after };
}

function refuse(problems: readonly string[], report: ReviewOptions["report"]): void {
  const [only = ""] = problems;
  if (problems.length === 0) return;
  if (problems.length === 1) throw new ExitError(ERROR, terminalText(only));
  for (const line of problems.slice(0, PROBLEMS_MAX)) report(`Refused: ${terminalText(line)}`);
  throw new ExitError(ERROR, `refused for ${problems.length} reasons`);
}

/** Takes out what --exclude names, with all that it owns. */
async function exclude(outcome: Outcome, { cluster, excluded, selection }: ReviewOptions): Promise<void> {
  const objects = [...outcome.puts.values()];
  const places = [...objects, ...(selection?.objects ?? [])].map(({ key, place }) => ({ key, place }));
  for (const key of outcome.deletes) places.push({ key, place: cluster.placeOf(key) as Stored["place"] });
  const keys = new Set<string>();
  for (const { kind, name } of excluded) {
    const resource = await cluster.resourceOf(places[0]?.place.prefix ?? "", kind);
    // The definition of a custom resource may be missing.
    const [given, group] = nameAndGroup(kind);
    const isOfKind = (each: string): boolean => {
      const [plural, ownGroup] = nameAndGroup(each);
      return resource
        ? each === resource
        : [given, pluralOf(given)].includes(plural) && (group ?? ownGroup) === ownGroup;
    };
    const found = places.filter(({ place }) => isOfKind(place.resource) && [place.name, ""].includes(name));
    if (found.length === 0 && (name !== "" || !resource)) {
      throw badArgs(terminalText(`--exclude ${kind}${name && `/${name}`} names nothing that would be restored`));
    }
    for (const { key } of found) keys.add(key);
  }
  const roots = objects.filter(({ key }) => keys.has(key));
  for (const { key } of withDependents(roots, objects)) outcome.puts.delete(key);
  for (const key of keys) outcome.deletes.delete(key);
}

/** Names the objects that have a substitute, and returns edits for those that an interrupted run left without owners. */
async function examineExisting(outcome: Outcome, { objects }: Selection): Promise<Edit[]> {
  const { cluster } = outcome;
  const existing = new Map((await cluster.objects(objects.map(({ key }) => key))).map((each) => [each.key, each]));
  const index = new OwnerIndex(objects);
  const isBack = (object: Stored | undefined): boolean =>
    object !== undefined && (outcome.puts.has(object.key) || existing.get(object.key)?.uid === object.uid);
  const substituted: Stored[] = [];
  const edits: Edit[] = [];
  for (const object of objects) {
    const now = existing.get(object.key);
    if (!now || now.isOpaque || object.isOpaque) continue;
    if (now.isTerminating) outcome.warnings.push(`${placeText(now.place)} is being deleted; run this again afterwards`);
    else if (now.uid !== object.uid) substituted.push(object);
    else {
      const owners = missingOwners(now, object.owners).filter((reference) => isBack(index.find(object, reference)));
      if (owners.length > 0) edits.push(ownersEdit(cluster, object, owners));
    }
  }
  if (substituted.length > 0) {
    const names = listText(substituted.map(({ place }) => shortName(place)));
    outcome.warnings.push(`not restored, because new objects have their names: ${names}`);
  }
  return edits;
}
