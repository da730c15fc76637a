// Compares the objects that a rescue should bring back with those that the cluster has.
import { hasRole } from "../churn/index.ts";
import { type Place, placeText, shortName } from "../keys.ts";
import { fieldAt } from "../values.ts";
import type { Cluster } from "./cluster.ts";
import { isNamespace } from "./moment.ts";
import { holdsOthers } from "./select.ts";
import type { Stored } from "./stored.ts";

export type Result = "restored" | "present" | "replaced" | "different" | "missing";

export interface Judged {
  readonly key: string;
  /** For a message, and as --replace takes it. */
  readonly title: string;
  readonly name: string;
  readonly result: Result;
  /** Its deletion has begun, and can be taken back. */
  readonly isTerminating: boolean;
  readonly hasOwner: boolean;
  /** Whether the user lacks nothing, although the object may not be the old one. */
  readonly isFulfilled: boolean;
  /** Its loss is a loss of data. */
  readonly isPrecious: boolean;
}

export interface Judging {
  readonly objects: readonly Stored[];
  /** The revision of the source, or of each object's state in it. */
  readonly sourceRevision: number;
  /** Returns whether the run has written a key, or will. */
  isWritten(key: string): boolean;
  /** The cluster has not got the written keys yet. */
  readonly isDryRun: boolean;
  /** Keys that must have their old content, even if they were never deleted. */
  readonly exact: ReadonlySet<string>;
}

/** Controllers make these in every namespace, or for every Service, although they do not own them. */
export const isAlwaysRecreated = (place: Place): boolean =>
  hasRole(place, "recreated") || ["configmaps/kube-root-ca.crt", "serviceaccounts/default"].includes(shortName(place));

/** Returns whether an object has all labels and annotations of another, such as the Pod security level of a Namespace. */
const hasMarksOf = (old: Stored, now: Stored | undefined): boolean =>
  ["labels", "annotations"].every((field) =>
    Object.entries(fieldAt(old.object, "metadata", field) ?? {}).every(
      ([name, value]) => name.startsWith("kubectl.") || fieldAt(now?.object, "metadata", field, name) === value,
    ),
  );

export async function judge(cluster: Cluster, judging: Judging): Promise<Judged[]> {
  const { objects, isWritten, isDryRun, exact, sourceRevision } = judging;
  const existing = new Map((await cluster.objects(objects.map(({ key }) => key))).map((each) => [each.key, each]));
  const wanted = new Map(objects.map((each) => [each.key, each]));
  /** An owner that exists, or is made again itself, makes a new dependent. */
  const isMadeAgain = async ({ place, owners }: Stored, seen: ReadonlySet<string> = new Set()): Promise<boolean> => {
    for (const owner of owners) {
      for (const key of (await cluster.ownerKeys(place, owner)) ?? []) {
        if (cluster.has(key) || (isDryRun && isWritten(key))) return true;
        const lost = seen.has(key) ? undefined : wanted.get(key);
        if (lost && (await isMadeAgain(lost, new Set([...seen, key])))) return true;
      }
    }
    return false;
  };
  const resultOf = (old: Stored): Result => {
    const now = existing.get(old.key);
    if (isDryRun && isWritten(old.key)) return "restored";
    if (!now || now.isTerminating) return "missing";
    const isCreatedSince = (cluster.listed(old.key)?.createRevision ?? 0) > sourceRevision;
    const isSame = old.isOpaque || now.isOpaque ? !isCreatedSince || now.content === old.content : now.uid === old.uid;
    if (isWritten(old.key) && (isSame || old.isOpaque)) return "restored";
    if (!isSame) return "replaced";
    // What has happened to an object since an earlier rescue is not this one's concern.
    return isCreatedSince || now.content === old.content ? "present" : "different";
  };
  const judged: Judged[] = [];
  for (const old of objects) {
    const { key, place } = old;
    const [result, isPrecious] = [resultOf(old), hasRole(place, "precious")];
    const isEquivalent =
      existing.get(key)?.content === old.content || (isNamespace(place) && hasMarksOf(old, existing.get(key)));
    // The default ServiceAccount is made again, but without what was added to it, such as a pull secret.
    const isRecreated = isAlwaysRecreated(place) && (place.resource !== "serviceaccounts" || !old.hasSettings);
    const isFulfilled =
      result === "restored" ||
      result === "present" ||
      (result === "different" ? !exact.has(key) : (result === "replaced" && isEquivalent) || isRecreated) ||
      (result !== "different" && !isPrecious && (await isMadeAgain(old)));
    judged.push({
      key,
      title: placeText(place),
      name: shortName(place),
      result,
      isFulfilled,
      isPrecious,
      isTerminating: existing.get(key)?.isTerminating === true && !holdsOthers(place),
      hasOwner: old.owners.length > 0,
    });
  }
  return judged;
}
