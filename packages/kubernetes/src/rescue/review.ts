// Examines changes to the keys of Kubernetes before any is written: refuses what would do harm, and says in which order
// and with which values to write the rest.
import { ERROR, ExitError, fromBytes, terminalText } from "@etcd-ts/cli";
import { withOwners } from "../encode.ts";
import { encrypt, isSameKey } from "../encryption.ts";
import { isApiServerValue, keyOf } from "../keys.ts";
import type { ObjectName } from "../kinds.ts";
import type { KubernetesObject } from "../values.ts";
import { checkDefinitions, checkNamespaces, checkVolumes } from "./checks.ts";
import type { Cluster } from "./cluster.ts";
import { awaitCollector } from "./collector.ts";
import { chooseKeys } from "./encryption-check.ts";
import { namedKeys } from "./named.ts";
import { type Edit, Outcome, type ReadSource } from "./outcome.ts";
import {
  dropOrphans,
  dropReplaced,
  dropWithoutClaims,
  missingOwners,
  ownersEdit,
  readOwners,
  stagesOf,
} from "./owners.ts";
import { scopeOf } from "./moment.ts";
import { type Selection, withContents } from "./select.ts";
import { reserveForServices } from "./services.ts";
import { describe, listText, OwnerIndex, type Stored, unmarked } from "./stored.ts";
import { takeBack } from "./take-back.ts";
import { checkDisks } from "./volumes.ts";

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
  /** Undefined for the cluster's own history. */
  readonly readSource?: ReadSource | undefined;
  /** The revision of the source at which the objects were whole; undefined if nothing is put. */
  readonly sourceRevision?: number | undefined;
  /** Reported first if objects cannot be written yet. */
  readonly delayAdvice?: string | undefined;
}

/** How to make changes that depend on each other. */
export interface Arrangement {
  /** Lower stages are written first; undefined leaves a key out. */
  stageOf(key: Uint8Array): number | undefined;
  /** Returns what to write in place of a wanted value. */
  valueFor(key: Uint8Array, value: Uint8Array): Uint8Array;
  /** Returns what to write if another client has updated the key since the review; undefined for the planned value. */
  valueAfterUpdate(key: Uint8Array, current: Uint8Array): Uint8Array | undefined;
  /** Returns whether the existing key is deleted first, so that watchers see that it is another object. */
  isRecreated(key: Uint8Array): boolean;
  /** The keys that --exclude has taken out. */
  readonly excluded: ReadonlySet<string>;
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
  const outcome = new Outcome(cluster, options.readSource, selection?.target?.place);
  for (const change of changes) {
    const key = fromBytes(change.key);
    const place = cluster.placeOf(key);
    const stored =
      place && change.value && isApiServerValue(change.value) && describe(key, place, change.value, encryption);
    if (stored) outcome.puts.set(key, stored);
    else if (place && !change.value) outcome.deletes.add(key);
  }
  const planned = new Set([...outcome.puts.keys(), ...outcome.deletes]);
  const excluded = await exclude(outcome, options);
  const takenBack = await takeBack(outcome);
  await readOwners(outcome);
  await dropReplaced(outcome, selection, options.sourceRevision ?? 0);
  if (selection) await dropWithoutClaims(outcome, selection);
  let isDelayed = false;
  do {
    await dropOrphans(outcome, (object) => !selection || object.key === selection.target?.key);
    await checkNamespaces(outcome);
    await checkDefinitions(outcome);
    await checkVolumes(outcome);
    await checkDisks(outcome);
    isDelayed ||= outcome.stuck.size > 0;
  } while (selection && !selection.target && leaveOutStuck(outcome));
  if (isDelayed && options.delayAdvice) options.report(options.delayAdvice);
  const before = await reserveForServices(outcome);
  const keys = await chooseKeys(outcome);
  refuse(outcome.problems, options.report);
  const recreated = selection ? await recreatedKeys(outcome) : new Set<string>();

  const stages = stagesOf(outcome, selection !== undefined);
  const index = new OwnerIndex(outcome.puts.values());
  /** An object is written without the owners that do not exist yet, and gets them back at the end. */
  const laterOwners = (object: Stored): KubernetesObject[] =>
    object.owners.filter((reference) => {
      const owner = index.find(object, reference);
      return (
        owner &&
        (!cluster.has(owner.key) || recreated.has(owner.key)) &&
        (stages.get(owner) ?? 0) >= (stages.get(object) ?? 0)
      );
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
  const prepared = (key: Uint8Array, value: Uint8Array): Uint8Array => {
    const object = outcome.puts.get(fromBytes(key));
    const opened = object && encryption.open(key, value);
    if (!object || !opened) return value;
    const later = laterOwners(object);
    const by = keys.get(object) ?? opened.by;
    // Without the key, only the same ciphertext shows that an object is back.
    if (later.length === 0 && isSameKey(by, opened.by)) return value;
    const owners = object.owners.filter((each) => !later.includes(each));
    const plain = later.length > 0 ? withOwners(opened.plain, owners) : opened.plain;
    return encrypt(by, key, plain);
  };
  const valueFor: Arrangement["valueFor"] = (key, value) => prepared(key, takenBack.get(fromBytes(key)) ?? value);
  const valueAfterUpdate: Arrangement["valueAfterUpdate"] = (key, current) =>
    takenBack.has(fromBytes(key)) ? prepared(key, unmarked(key, current, encryption)) : undefined;
  for (const line of new Set([...(selection?.warnings ?? []), ...outcome.warnings]))
    options.report(`Warning: ${terminalText(line)}`);
  const prepare: Arrangement["prepare"] = (signal) =>
    awaitCollector(outcome, { ...options, selected: selection?.objects ?? [], signal });
  const isRecreated: Arrangement["isRecreated"] = (key) => recreated.has(fromBytes(key));
  return {
    prepare,
    stageOf,
    valueFor,
    valueAfterUpdate,
    isRecreated,
    excluded,
    pauseMs: STAGE_PAUSE_MS,
    before,
    after,
  };
}

/**
 * Takes out the objects that cannot be restored, with all others of their namespaces: an application that starts without
 * its claim would begin with empty data. Returns false if there are none, or if nothing else would be left.
 */
function leaveOutStuck({ puts, problems, stuck, warnings }: Outcome): boolean {
  const objects = new Set([...stuck.values()].flat());
  const namespaces = new Set([...objects].map(({ place }) => scopeOf(place)).filter(Boolean));
  const blocked = [...puts.values()].filter((each) => objects.has(each) || namespaces.has(scopeOf(each.place)));
  if (blocked.length === 0 || blocked.length === puts.size || problems.some((each) => !stuck.has(each))) return false;
  for (const { key } of blocked) puts.delete(key);
  if (namespaces.size > 0) warnings.push(`nothing is written in the namespace ${listText([...namespaces])}`);
  warnings.push(...problems.splice(0));
  stuck.clear();
  return true;
}

/** A controller would make another at once, or delete what it holds; and no controller minds a change of their UID. */
const UPDATED_IN_PLACE = new Set([
  "configmaps",
  "customresourcedefinitions",
  "namespaces",
  "secrets",
  "serviceaccounts",
]);

async function recreatedKeys({ cluster, puts }: Outcome): Promise<Set<string>> {
  const existing = await cluster.objects([...puts.keys()]);
  const others = existing.filter(
    ({ key, uid, place }) => uid !== puts.get(key)?.uid && !UPDATED_IN_PLACE.has(place.resource),
  );
  return new Set(others.map(({ key }) => key));
}

function refuse(problems: readonly string[], report: ReviewOptions["report"]): void {
  const [only = ""] = problems;
  if (problems.length === 0) return;
  if (problems.length === 1) throw new ExitError(ERROR, terminalText(only));
  for (const line of problems.slice(0, PROBLEMS_MAX)) report(`Refused: ${terminalText(line)}`);
  throw new ExitError(ERROR, `refused for ${problems.length} reasons`);
}

/** Takes out what --exclude names, with all that it owns or holds, and returns those keys. */
async function exclude(outcome: Outcome, { cluster, excluded, selection }: ReviewOptions): Promise<Set<string>> {
  const objects = [...outcome.puts.values(), ...(selection?.objects ?? []).filter(({ key }) => !outcome.puts.has(key))];
  const deleted = [...outcome.deletes].map((key) => ({ key, place: cluster.placeOf(key) as Stored["place"] }));
  const keys = await namedKeys(cluster, [...objects, ...deleted], { flag: "exclude", names: excluded });
  // Endpoints have no owner, but go with their Service.
  const isNamed = ({ key, place }: Stored): boolean =>
    keys.has(key) || (place.resource === "endpoints" && keys.has(keyOf({ ...place, resource: "services" })));
  for (const { key } of withContents(objects.filter(isNamed), objects)) keys.add(key);
  for (const key of keys) {
    outcome.puts.delete(key);
    outcome.deletes.delete(key);
  }
  return keys;
}

/** Returns edits for the objects that an interrupted run has left without their owners. */
async function examineExisting(outcome: Outcome, { objects }: Selection): Promise<Edit[]> {
  const { cluster } = outcome;
  const existing = new Map((await cluster.objects(objects.map(({ key }) => key))).map((each) => [each.key, each]));
  const index = new OwnerIndex(objects);
  const isBack = (object: Stored | undefined): boolean =>
    object !== undefined && (outcome.puts.has(object.key) || existing.get(object.key)?.uid === object.uid);
  return objects.flatMap((object) => {
    const now = existing.get(object.key);
    if (!now || now.isOpaque || now.isTerminating || now.uid !== object.uid || outcome.puts.has(object.key)) return [];
    const owners = missingOwners(now, object.owners).filter((reference) => isBack(index.find(object, reference)));
    return owners.length > 0 ? ownersEdit(cluster, object, owners) : [];
  });
}
