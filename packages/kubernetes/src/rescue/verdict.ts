// Compares the objects that a rescue should bring back with those that the cluster has.
import { hasRole } from "../churn/index.ts";
import { placeText, shortName } from "../keys.ts";
import { textAt } from "../values.ts";
import type { Cluster } from "./cluster.ts";
import { holdsOthers } from "./select.ts";
import type { Stored } from "./stored.ts";
import { isAlwaysRecreated, servesAsWell } from "./substitute.ts";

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
  /** Keys that the list of deletions counts as lost, and that are therefore not left to a controller. */
  readonly essential: ReadonlySet<string> | undefined;
}

export async function judge(cluster: Cluster, judging: Judging): Promise<Judged[]> {
  const { objects, isWritten, isDryRun, exact, essential, sourceRevision } = judging;
  const existing = new Map((await cluster.objects(objects.map(({ key }) => key))).map((each) => [each.key, each]));
  const wanted = new Map(objects.map((each) => [each.key, each]));
  /** A new owner makes its own dependents. The old one is known to do so only for what it scales. */
  const isMadeAgain = async ({ place, owners }: Stored, seen: ReadonlySet<string> = new Set()): Promise<boolean> => {
    for (const owner of owners) {
      for (const key of (await cluster.ownerKeys(place, owner)) ?? []) {
        const now = isDryRun && isWritten(key) ? wanted.get(key) : await cluster.object(key);
        if (now && (hasRole(place, "scaled") || now.uid !== textAt(owner, "uid"))) return true;
        const lost = now || seen.has(key) ? undefined : wanted.get(key);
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
    const now = existing.get(key);
    const isBack = result === "replaced" && now ? servesAsWell(old, now) : result !== "missing";
    const isFulfilled = isBack
      ? result !== "different" || !exact.has(key)
      : !essential?.has(key) && (isAlwaysRecreated(old) || (!isPrecious && (await isMadeAgain(old))));
    judged.push({
      key,
      title: placeText(place),
      name: shortName(place),
      result,
      isFulfilled,
      isPrecious,
      isTerminating: now?.isTerminating === true && !holdsOthers(place),
      hasOwner: old.hasOwner,
    });
  }
  return judged;
}
