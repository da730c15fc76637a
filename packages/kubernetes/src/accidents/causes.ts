// Traces each deleted object to the deletion that a user has asked for: that of its namespace, its definition, its owner
// or its Helm release, or else its own. It is the routine work of a controller only if something shows that.
import { mapBounded } from "@etcd-ts/cli";
import { hasRole } from "../churn/index.ts";
import { clusterPlace, keyOf, namespaceKey } from "../keys.ts";
import { groupBy } from "../rescue/stored.ts";
import { helmRecordOf, type ObjectFacts } from "./facts.ts";

export interface DeletedObject {
  readonly key: string;
  /** Of the deletion; infinite for an object that is still terminating. */
  readonly revision: number;
  readonly createRevision: number;
  /** Of the last write before the deletion. */
  readonly modRevision: number;
  /** The revision at which the same object was restored. */
  readonly backRevision?: number | undefined;
  /** The revision at which the key was last created again. */
  readonly recreatedRevision?: number | undefined;
  readonly object: ObjectFacts;
}

type Listed = Pick<DeletedObject, "createRevision" | "object">;

/** What is read from the source, and from the cluster after the source's end. */
export interface Lookups {
  /** The revision that stands for all deletions after the source's end. */
  readonly undated: number;
  /** The most calls of `stateAt` that may be under way. */
  readonly readsAtOnce: number;
  /** Returns an object at a revision; undefined if it did not exist, or the source begins later. */
  stateAt(
    key: string,
    revision: number,
  ): Promise<{ readonly modRevision: number; readonly object: ObjectFacts } | undefined>;
  /** Returns the objects that exist now with this prefix. */
  objectsUnder(prefix: string): Promise<readonly Listed[]>;
}

/** A command or a controller leaves at most this many revisions of other clients between two of its steps. */
export const GAP_REVISIONS = 30;

export interface Cause<T extends DeletedObject> {
  readonly type: "namespace" | "definition" | "release" | "object";
  readonly root: T;
  /** The first revision that it has written. The one before has all its objects whole. */
  readonly start: number;
  /** With the root. */
  readonly members: T[];
}

/** Helm deletes the records of a release's versions one after the other. */
const RECORD_REVISIONS_MAX = 100;

const isMarked = ({ markedMs, isUninstalling }: ObjectFacts): boolean => markedMs !== undefined || isUninstalling;

/** Returns the revision of the write that began the deletion of an object, or of the oldest that the source has. */
async function startOf(deleted: DeletedObject, { stateAt }: Lookups): Promise<number> {
  let start = deleted.revision;
  let state: Awaited<ReturnType<typeof stateAt>> = deleted;
  for (; state && isMarked(state.object); state = await stateAt(deleted.key, start - 1)) start = state.modRevision;
  return start;
}

const versionOf = ({ place }: ObjectFacts): number => Number(/\d+$/.exec(place.name));

export class Causes<T extends DeletedObject> {
  readonly #all: readonly T[];
  readonly #lookups: Lookups;
  readonly #byKey: Map<string, T[]>;
  readonly #byUid: Map<string, T[]>;
  readonly #records: Map<string | undefined, T[]>;
  readonly #traced = new Map<T, Cause<T> | undefined>();
  readonly #starts = new Map<T, number>();
  readonly #releases: Cause<T>[] = [];
  readonly #found: Cause<T>[] = [];

  private constructor(all: readonly T[], lookups: Lookups) {
    this.#all = all;
    this.#lookups = lookups;
    this.#byKey = groupBy(all, ({ key }) => key);
    this.#byUid = groupBy(all, ({ object }) => object.uid);
    this.#records = groupBy(all, ({ object }) => helmRecordOf(object.place) && object.release);
  }

  /** @param all in the order of their revisions */
  static async find<T extends DeletedObject>(all: readonly T[], lookups: Lookups): Promise<Cause<T>[]> {
    const causes = new Causes(all, lookups);
    // Each of these needs its start, which takes a read for every write since it was marked.
    const roots = all.filter(
      (each) =>
        isMarked(each.object) && each.object.ownerUids.length === 0 && !causes.#containersOf(each).some(Boolean),
    );
    await mapBounded(roots, lookups.readsAtOnce, (each) => causes.#startOf(each));
    for (const each of all) await causes.#findRelease(each);
    for (const each of all) (await causes.#trace(each))?.members.push(each);
    return causes.#found.sort((a, b) => a.start - b.start);
  }

  /** Notes an uninstallation: Helm marks its newest record, deletes the objects, and then deletes all records. */
  async #findRelease(deleted: T): Promise<void> {
    const { place, kind, release, isUninstalling } = deleted.object;
    if (!helmRecordOf(place) || (kind !== "" && !isUninstalling)) return;
    if (isUninstalling) {
      this.#releases.push(this.#add("release", deleted, await this.#startOf(deleted)));
      return;
    }
    // An encrypted record is known by its order alone.
    const hasEmptied = this.#all.some(
      ({ revision, object }) =>
        deleted.modRevision < revision &&
        revision < deleted.revision &&
        object.release === release &&
        !helmRecordOf(object.place),
    );
    if (!hasEmptied || (await this.#hasLaterRecord(deleted))) return;
    this.#releases.push(this.#add("release", deleted, deleted.modRevision));
  }

  #add(type: Cause<T>["type"], root: T, start: number): Cause<T> {
    const cause = { type, root, start, members: [] };
    this.#found.push(cause);
    this.#traced.set(root, cause);
    return cause;
  }

  async #trace(deleted: T): Promise<Cause<T> | undefined> {
    if (this.#traced.has(deleted)) return this.#traced.get(deleted);
    // Ends a cycle of owners.
    this.#traced.set(deleted, undefined);
    const cause = await this.#causeOf(deleted);
    this.#traced.set(deleted, cause);
    return cause;
  }

  async #startOf(deleted: T): Promise<number> {
    const start = this.#starts.get(deleted) ?? (await startOf(deleted, this.#lookups));
    this.#starts.set(deleted, start);
    return start;
  }

  /** Returns the namespace and the definition of an object, if they were deleted with it or later. */
  #containersOf(deleted: T): (T | undefined)[] {
    const { prefix, resource, namespace } = deleted.object.place;
    return [
      namespace !== "" && namespaceKey(prefix, namespace),
      resource.includes(".") && keyOf(clusterPlace(prefix, "customresourcedefinitions", resource)),
    ].map((key) => (key ? this.#byKey.get(key)?.find(({ revision }) => revision >= deleted.revision) : undefined));
  }

  async #causeOf(deleted: T): Promise<Cause<T> | undefined> {
    const { place, ownerUids, isTransient, isHook, isRunning, kind, claim } = deleted.object;
    const { resource, namespace } = place;
    const containers = this.#containersOf(deleted);
    // Endpoints have no owner, but go with their Service. A volume may go with its claim.
    const hasFollowedClaim = claim && (claim.takesDisk || deleted.revision === this.#lookups.undated);
    const owners = [
      ...ownerUids.map((uid) => this.#byUid.get(uid)),
      hasFollowedClaim && Number.isFinite(deleted.revision) ? this.#byUid.get(claim.uid) : undefined,
      resource === "endpoints" ? this.#byKey.get(keyOf({ ...place, resource: "services" })) : undefined,
    ].map((incarnations) => incarnations?.findLast(({ createRevision }) => createRevision <= deleted.revision));
    let isOwnerGone = false;
    for (const parent of [...containers, ...owners]) {
      if (!parent || (parent.backRevision ?? Number.POSITIVE_INFINITY) < deleted.revision) continue;
      const cause = await this.#trace(parent);
      if (cause && cause.start <= deleted.revision) return cause;
      if (containers.includes(parent)) continue;
      // A deletion in the foreground removes the owner last.
      isOwnerGone ||=
        parent.revision <= deleted.revision ||
        (!hasRole(place, "scaled") && (await this.#startOf(parent)) <= deleted.revision);
    }
    if (ownerUids.length > 0 && !hasRole(place, "disk") && (isOwnerGone || hasRole(place, "scaled"))) return undefined;
    const begun = await this.#startOf(deleted);
    const isRecord = helmRecordOf(place) !== undefined;
    const release = this.#releases.find(({ root, start }) => {
      const isOwn =
        root.object.release === deleted.object.release ||
        (kind === "" && !isRecord && root.object.place.namespace === namespace);
      return isOwn && start <= begun && begun <= root.revision + (isRecord ? RECORD_REVISIONS_MAX : 0);
    });
    const isRenewedHook = isHook && deleted.recreatedRevision !== undefined && deleted.backRevision === undefined;
    if (release || ((isTransient || isRenewedHook) && !isRunning)) return release;
    if (isRecord && (await this.#wasPruned(deleted))) return undefined;
    const type =
      resource === "namespaces" ? "namespace" : resource === "customresourcedefinitions" ? "definition" : "object";
    return this.#add(type, deleted, begun);
  }

  /** Returns whether an object that seems to be new had existed before a revision. */
  #isRestored({ createRevision, object: { place, uid } }: Listed, before: number): boolean {
    const isEarlier = (each: T): boolean =>
      each.object.uid === uid && each.createRevision < before && each.revision <= createRevision;
    return this.#byKey.get(keyOf(place))?.some(isEarlier) ?? false;
  }

  /** Helm deletes the oldest records of a release just before it writes the record of a new version. */
  async #wasPruned({ key, revision, object }: T): Promise<boolean> {
    const end = revision < this.#lookups.undated ? revision + RECORD_REVISIONS_MAX : Number.POSITIVE_INFINITY;
    const isNew = (other: Listed): boolean =>
      other.object.release === object.release &&
      versionOf(other.object) > versionOf(object) &&
      revision <= other.createRevision &&
      other.createRevision <= end &&
      !this.#isRestored(other, revision);
    if (this.#records.get(object.release)?.some(isNew)) return true;
    return (await this.#lookups.objectsUnder(key.replace(/\d+$/, ""))).some(isNew);
  }

  async #hasLaterRecord({ key, object, revision }: T): Promise<boolean> {
    const later = key.replace(/\d+$/, String(versionOf(object) + 1));
    const isDeletedBefore = this.#byKey
      .get(later)
      ?.some((each) => each.revision < revision && each.revision > revision - RECORD_REVISIONS_MAX);
    return isDeletedBefore || (await this.#lookups.stateAt(later, revision)) !== undefined;
  }
}
