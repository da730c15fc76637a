// Joins the deletions that one command has asked for into one accident, and describes it.
import { hasRole } from "../churn/index.ts";
import { isAlwaysRecreated } from "../rescue/substitute.ts";
import { scopeOf } from "../rescue/moment.ts";
import { groupBy, listText } from "../rescue/stored.ts";
import { type Cause, Causes, type DeletedObject, GAP_REVISIONS, type Lookups } from "./causes.ts";
import { helmRecordOf } from "./facts.ts";

interface Accident<T extends DeletedObject> {
  readonly start: number;
  /** When the deletion began, if an object tells. */
  readonly timeMs: number | undefined;
  readonly summary: string;
  /** Tells apart the accidents after the end of the source, which all have the same start. */
  readonly label?: string;
  readonly members: readonly {
    readonly deleted: T;
    /** The revision at which its own part of the accident began. */
    readonly start: number;
    /** No controller makes it again. */
    readonly isEssential: boolean;
  }[];
}

const RECENT_CAUSES_MAX = 100;
const KINDS_MAX = 5;

/** The causes of one accident. Only the recent ones can be joined by a later cause. */
interface Group<T extends DeletedObject> {
  readonly causes: Cause<T>[];
  readonly keys: Set<string>;
  recent: Cause<T>[];
}

function isRecent(earlier: Cause<DeletedObject>, later: Cause<DeletedObject>): boolean {
  // kubectl waits for a namespace or a definition. An object that lingers says nothing about the next command.
  const isAwaited = earlier.type !== "object" && Number.isFinite(earlier.root.revision);
  return later.start - (isAwaited ? earlier.root.revision : earlier.start) <= GAP_REVISIONS;
}

function belongTogether(earlier: Cause<DeletedObject>, later: Cause<DeletedObject>): boolean {
  if (earlier.start === later.start) return true;
  const [first, second] = [earlier.root.object.place, later.root.object.place];
  // As with `kubectl delete -f` of a file that also has the namespace.
  if (later.type === "namespace" && first.namespace === second.name) return true;
  if (earlier.type !== later.type || earlier.type === "release") return false;
  // One kind in several namespaces, as with `kubectl delete --all-namespaces`.
  if (first.resource === second.resource) return true;
  return first.namespace === second.namespace || first.namespace === "" || second.namespace === "";
}

/** @param all in the order of their revisions. Those that are in no accident are routine */
export async function findAccidents<T extends DeletedObject>(
  all: readonly T[],
  lookups: Lookups,
): Promise<Accident<T>[]> {
  const causes = await Causes.find(all, lookups);
  const isJob = ({ root }: Cause<T>): boolean => root.object.isRunning;
  const isDated = ({ start }: Cause<T>): boolean => start < lookups.undated;
  const groups = groupsOf(causes.filter((each) => isDated(each) && !isJob(each)));
  // A Job alone may have been cancelled. Amid the deletion of its neighbours, it is lost like them.
  for (const job of causes.filter((each) => isDated(each) && isJob(each))) {
    const isNeighbour = (other: Cause<T>): boolean =>
      !isJob(other) &&
      other.root.object.place.namespace === job.root.object.place.namespace &&
      Math.abs(other.start - job.start) <= GAP_REVISIONS;
    groups.find((group) => group.some(isNeighbour))?.push(job);
  }
  const undated = groupBy(
    causes.filter((each) => !isDated(each) && !isJob(each)),
    ({ root: { object } }) => (scopeOf(object.place) ? `ns/${scopeOf(object.place)}` : object.place.resource),
  );
  return [...groups.map(accidentOf), ...[...undated].map(([label, same]) => ({ ...accidentOf(same), label }))];
}

function groupsOf<T extends DeletedObject>(all: readonly Cause<T>[]): Cause<T>[][] {
  const closed: Group<T>[] = [];
  let open: Group<T>[] = [];
  for (const cause of all) {
    for (const group of open) group.recent = group.recent.filter((each) => isRecent(each, cause));
    closed.push(...open.filter(({ recent }) => recent.length === 0));
    // A key is deleted only once in an accident.
    const joins = ({ recent, keys }: Group<T>): boolean =>
      !keys.has(cause.root.key) && recent.some((each) => belongTogether(each, cause));
    const [joined = { causes: [], recent: [], keys: new Set<string>() }, ...others] = open.filter(joins);
    open = [...open.filter((group) => group.recent.length > 0 && group !== joined && !others.includes(group)), joined];
    for (const each of [...others.flatMap(({ causes }) => causes), cause]) {
      joined.causes.push(each);
      joined.keys.add(each.root.key);
    }
    joined.recent = [...joined.recent, ...others.flatMap(({ recent }) => recent), cause].slice(-RECENT_CAUSES_MAX);
  }
  return [...closed, ...open].map(({ causes }) => causes);
}

function accidentOf<T extends DeletedObject>(unsorted: readonly Cause<T>[]): Accident<T> {
  const causes = unsorted.toSorted((a, b) => a.start - b.start);
  const [first] = causes as [Cause<T>];
  const seen = new Set<string>();
  const members = causes.flatMap(({ root, start, members }) =>
    // A controller may have made a substitute during the accident, which was then deleted too.
    members
      .filter(({ key, createRevision }) => createRevision < start && seen.size < seen.add(key).size)
      .map((deleted) => {
        const { place, ownerUids, isTransient } = deleted.object;
        const isKept =
          (ownerUids.length === 0 && !isTransient && !isAlwaysRecreated(deleted.object)) ||
          hasRole(place, "precious") ||
          place.resource === "namespaces";
        return { deleted, start, isEssential: deleted === root || isKept };
      }),
  );
  const essential = members.flatMap(({ deleted, isEssential }) => (isEssential ? deleted : []));
  return {
    start: first.start,
    timeMs: first.root.object.place.resource === "pods" ? undefined : first.root.object.markedMs,
    summary: summaryOf(causes, essential),
    members,
  };
}

function kindText({ object: { kind, place } }: DeletedObject, count: number): string {
  const singular =
    { persistentvolumeclaims: "claim", secrets: "Secret", configmaps: "ConfigMap" }[place.resource] ?? kind;
  if (singular === "") return place.resource;
  return count === 1 || singular === "Endpoints"
    ? singular
    : singular
        .replace(/(s|x|ch|sh)$/, "$1e")
        .replace(/([^aeiou])y$/, "$1ie")
        .concat("s");
}

/** Such as `3 Deployments, 2 Secrets, 1 claim`. Claims and Secrets are never left out. */
function countsText(objects: readonly DeletedObject[]): string {
  const kinds = [...groupBy(objects, ({ object }) => object.place.resource).values()].sort(
    (a, b) => b.length - a.length,
  );
  const shown = kinds.filter(([first], at) => at < KINDS_MAX || (first && hasRole(first.object.place, "precious")));
  const others = objects.length - shown.flat().length;
  const counts = shown.map((same) => `${same.length} ${kindText(same[0] as DeletedObject, same.length)}`);
  return [...counts, ...(others > 0 ? [`${others} more`] : [])].join(", ");
}

function summaryOf(causes: readonly Cause<DeletedObject>[], essential: readonly DeletedObject[]): string {
  const ofType = (type: string): DeletedObject[] => causes.flatMap((cause) => (cause.type === type ? cause.root : []));
  const named = (
    title: string,
    roots: readonly DeletedObject[],
    name = ({ object }: DeletedObject) => object.place.name,
  ): string => {
    const counts = countsText(essential.filter((each) => !roots.includes(each) && !helmRecordOf(each.object.place)));
    return `${title}${roots.length > 1 ? "s" : ""} ${listText(roots.map(name))}${counts && `: ${counts}`}`;
  };
  const inNamespace = ({ object: { place } }: DeletedObject): string => place.namespace && ` in ${place.namespace}`;
  const [namespaces, definitions, releases, objects] = [
    ofType("namespace"),
    ofType("definition"),
    ofType("release"),
    ofType("object"),
  ];
  if (namespaces.length > 0) return named("namespace", namespaces);
  if (definitions.length > 0) return named("CustomResourceDefinition", definitions);
  if (releases.length > 0)
    return named("Helm release", releases, (each) => `${helmRecordOf(each.object.place)}${inNamespace(each)}`);
  const [only] = objects as [DeletedObject];
  if (objects.length === 1)
    return named(kindText(only, 1), objects, (each) => `${each.object.place.name}${inNamespace(each)}`);
  const places = [...new Set(objects.map(({ object }) => object.place.namespace))].filter(Boolean);
  return `${countsText(essential)}${places.length > 0 ? ` in ${listText(places)}` : ""}`;
}
