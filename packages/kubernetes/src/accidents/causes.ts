// Traces each deleted object to the deletion that a user has asked for: that of its namespace, its definition, its owner
// or its Helm release, or else its own. What cannot be traced to one is the routine work of controllers.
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
  readonly object: ObjectFacts;
}

/** Returns an object at a revision; undefined if it did not exist, and `compacted` if the source cannot tell. */
export type StateAt = (
  key: string,
  revision: number,
) => Promise<{ readonly modRevision: number; readonly object: ObjectFacts } | undefined | "compacted">;

export interface Cause<T extends DeletedObject> {
  readonly type: "namespace" | "definition" | "release" | "object";
  readonly root: T;
  /** The first revision that it has written. The one before has all its objects whole. */
  readonly start: number;
  /** The source begins after that. */
  readonly isCompacted: boolean;
  /** With the root. */
  readonly members: T[];
}

/** Helm deletes the records of a release's versions one after the other. */
const RECORD_REVISIONS_MAX = 100;

const isMarked = ({ markedMs, isUninstalling }: ObjectFacts): boolean => markedMs !== undefined || isUninstalling;

/** Returns the revision of the write that began the deletion of an object. */
async function startOf(deleted: DeletedObject, stateAt: StateAt): Promise<{ start: number; isCompacted: boolean }> {
  let start = deleted.revision;
  for (let state: Awaited<ReturnType<StateAt>> = deleted; state; state = await stateAt(deleted.key, start - 1)) {
    if (state === "compacted") return { start, isCompacted: true };
    if (!isMarked(state.object)) break;
    start = state.modRevision;
  }
  return { start, isCompacted: false };
}

export class Causes<T extends DeletedObject> {
  readonly #all: readonly T[];
  readonly #stateAt: StateAt;
  readonly #byKey: Map<string, T[]>;
  readonly #byUid: Map<string, T[]>;
  readonly #traced = new Map<T, Cause<T> | undefined>();
  readonly #releases: Cause<T>[] = [];
  readonly #found: Cause<T>[] = [];

  private constructor(all: readonly T[], stateAt: StateAt) {
    this.#all = all;
    this.#stateAt = stateAt;
    this.#byKey = groupBy(all, ({ key }) => key);
    this.#byUid = groupBy(all, ({ object }) => object.uid);
  }

  /** @param all in the order of their revisions */
  static async find<T extends DeletedObject>(all: readonly T[], stateAt: StateAt): Promise<Cause<T>[]> {
    const causes = new Causes(all, stateAt);
    for (const each of all) await causes.#findRelease(each);
    for (const each of all) (await causes.#trace(each))?.members.push(each);
    return causes.#found.sort((a, b) => a.start - b.start);
  }

  /** Notes an uninstallation: Helm marks its newest record, deletes the objects, and then deletes all records. */
  async #findRelease(deleted: T): Promise<void> {
    const { place, kind, release, isUninstalling } = deleted.object;
    if (!helmRecordOf(place) || (kind !== "" && !isUninstalling)) return;
    if (isUninstalling) {
      this.#releases.push(this.#add("release", deleted, await startOf(deleted, this.#stateAt)));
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
    const isCompacted = (await this.#stateAt(deleted.key, deleted.modRevision - 1)) === "compacted";
    this.#releases.push(this.#add("release", deleted, { start: deleted.modRevision, isCompacted }));
  }

  #add(type: Cause<T>["type"], root: T, begun: Pick<Cause<T>, "start" | "isCompacted">): Cause<T> {
    const cause = { type, root, ...begun, members: [] };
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

  async #causeOf(deleted: T): Promise<Cause<T> | undefined> {
    const { place, ownerUids, isTransient, kind } = deleted.object;
    const { prefix, resource, namespace } = place;
    const containers = [
      namespace !== "" && namespaceKey(prefix, namespace),
      resource.includes(".") && keyOf(clusterPlace(prefix, "customresourcedefinitions", resource)),
    ].map((key) => (key ? this.#byKey.get(key)?.find(({ revision }) => revision >= deleted.revision) : undefined));
    // Endpoints have no owner, but go with their Service.
    const owners = [
      ...ownerUids.map((uid) => this.#byUid.get(uid)),
      resource === "endpoints" ? this.#byKey.get(keyOf({ ...place, resource: "services" })) : undefined,
    ].map((incarnations) => incarnations?.findLast(({ createRevision }) => createRevision <= deleted.revision));
    let isOwnerGone = false;
    for (const parent of [...containers, ...owners]) {
      if (!parent || (parent.backRevision ?? Number.POSITIVE_INFINITY) < deleted.revision) continue;
      const cause = await this.#trace(parent);
      if (cause && cause.start <= deleted.revision) return cause;
      isOwnerGone ||= !containers.includes(parent) && parent.revision < deleted.revision;
    }
    // An owner replaces what it loses, but not the data of a claim or a Secret.
    const isReplaceable = isOwnerGone || !["persistentvolumeclaims", "secrets"].includes(resource);
    if (ownerUids.length > 0 && isReplaceable) return undefined;
    const begun = await startOf(deleted, this.#stateAt);
    const isRecord = helmRecordOf(place) !== undefined;
    const release = this.#releases.find(({ root, start }) => {
      const isOwn =
        root.object.release === deleted.object.release ||
        (kind === "" && !isRecord && root.object.place.namespace === namespace);
      return isOwn && start <= begun.start && begun.start <= root.revision + (isRecord ? RECORD_REVISIONS_MAX : 0);
    });
    if (release || isTransient) return release;
    // Helm drops the records of old versions.
    if (isRecord && (await this.#hasLaterRecord(deleted))) return undefined;
    const type =
      resource === "namespaces" ? "namespace" : resource === "customresourcedefinitions" ? "definition" : "object";
    return this.#add(type, deleted, begun);
  }

  async #hasLaterRecord({ object: { place }, revision }: T): Promise<boolean> {
    const later = keyOf({ ...place, name: place.name.replace(/\d+$/, (version) => String(Number(version) + 1)) });
    const isDeletedBefore = this.#byKey
      .get(later)
      ?.some((each) => each.revision < revision && each.revision > revision - RECORD_REVISIONS_MAX);
    return isDeletedBefore || (await this.#stateAt(later, revision)) !== undefined;
  }
}
