// An entry of `deletions`: keys that were lost together, and what has become of them.
import { keyText, toBytes } from "@etcd-ts/cli";
import { GAP_REVISIONS, groupBy, holdsOthers, listText, scopeOf } from "@etcd-ts/kubernetes";
import type { Revisions, Source } from "@etcd-ts/sources";
import { isSoonAfter } from "./runs.ts";
import { type Deleted, isLock } from "./scan.ts";

export interface DeletedKey {
  readonly key: Uint8Array;
  /** The revision at which its own deletion, or that of what held it, began. */
  readonly revision: number;
  /** The revision that has the key as it was before the accident, or as early as the source has it. */
  readonly stateRevision: number;
  /** In the cluster if that was compared, and else at the end of the source. */
  readonly state: "missing" | "replaced" | "restored" | "terminating";
  /** It is terminating, and that can be taken back. */
  readonly isHeld: boolean;
  /** It was terminating, and that has been taken back. */
  readonly isTakenBack: boolean;
  /** False for what Kubernetes makes again by itself, such as a Pod, and for what has a substitute that serves as well. */
  readonly isEssential: boolean;
  /** A Kubernetes object that could not be decrypted. Its owner is unknown, so it may belong to another entry. */
  readonly isEncrypted: boolean;
  /** Of a Kubernetes object: its namespace, or its own name if it is one. */
  readonly namespace: string | undefined;
  /** Of a volume that Kubernetes deletes after its claim. */
  readonly disk?: "destroyed" | "unknown" | undefined;
}

/** One accident, or one run of routine deletions. */
export interface Deletion {
  /** Its revision and, for a loss after the end of the source, a colon and its folder or namespace. */
  readonly id: string;
  /** The first revision. For a loss after the end of the source, the one after that end. */
  readonly revision: number;
  readonly lastRevision: number;
  readonly isUndated: boolean;
  /** It was lost between this part of a backup and the next. */
  readonly isInGap?: boolean;
  readonly timeMs: number | undefined;
  /** Set if it began between this time and `timeMs`, while the backup was stopped or behind. */
  readonly earliestMs: number | undefined;
  /** When it ended, in a source with times. */
  readonly lastTimeMs: number | undefined;
  /** Safe for a terminal. */
  readonly summary: string;
  readonly keys: readonly DeletedKey[];
  /** Numbers of essential keys. */
  readonly missing: number;
  readonly replaced: number;
  readonly isRoutine: boolean;
  /** All its keys had a lease, and none was a lock. */
  readonly isLeased: boolean;
  /** It began, or may have begun, before the oldest revision of the source. */
  readonly isCut: boolean;
  /** The API server's prefix, if there are objects of Kubernetes among the keys. */
  readonly etcdPrefix: string | undefined;
  /** The part of the source that has it. */
  readonly part: Source;
}

export interface Member {
  readonly deleted: Deleted;
  readonly start: number;
  readonly stateRevision: number;
  readonly isEssential: boolean;
}

export interface Draft extends Pick<Deletion, "revision" | "timeMs" | "summary" | "isRoutine"> {
  readonly label?: string | undefined;
  readonly members: readonly Member[];
}

/** Returns a warning if encrypted objects are missing, which may have been sorted into the wrong entries. */
export function encryptionWarning(entries: readonly Deletion[]): string | undefined {
  const { length } = entries.flatMap(({ keys }) =>
    keys.filter(({ isEncrypted, state }) => isEncrypted && state === "missing"),
  );
  const advice = "run etcdctl deletions with --encryption-config to see which deletion they belong to";
  return length > 0
    ? `Warning: ${length} of the deleted Kubernetes objects cannot be decrypted, so their owners are unknown: ${advice}`
    : undefined;
}

/** Returns a warning about the volumes whose disks are gone, or may be. No backup of etcd has their data. */
export function diskWarnings(entries: readonly Deletion[]): string[] {
  const keys = entries.flatMap(({ keys }) => keys.filter(({ disk, state }) => disk && state === "missing"));
  return [...groupBy(keys, ({ disk }) => disk)].map(([disk, same]) => {
    const names = listText(same.map(({ key }) => keyText(key).replace(/.*\//s, "")));
    const fate =
      disk === "destroyed"
        ? "have been destroyed, so neither they nor their claims can be restored"
        : "have probably been destroyed";
    return `Warning: these volumes had the reclaim policy Delete, and their disks ${fate}: ${names}`;
  });
}

/** Returns whether a key of the deletion is still missing, or was replaced. */
export const isOpen = ({ missing, replaced }: Deletion): boolean => missing + replaced > 0;

function countsOf(keys: readonly DeletedKey[]): Pick<Deletion, "missing" | "replaced"> {
  const count = (...states: readonly string[]): number =>
    keys.filter(({ state, isEssential }) => isEssential && states.includes(state)).length;
  return { missing: count("missing", "terminating"), replaced: count("replaced") };
}

function diskOf({ object, revision }: Deleted, last: number): DeletedKey["disk"] {
  if (!object?.claim?.takesDisk || !Number.isFinite(revision)) return undefined;
  return object.claim.isReleased ? "destroyed" : revision > last ? "unknown" : undefined;
}

export function entryOf(
  { members, timeMs, label, ...rest }: Draft,
  part: Source,
  { first, last }: Revisions,
): Deletion {
  const rescueRevision = members.reduce(
    (least, { deleted }) => Math.min(least, deleted.backRevision ?? least),
    Number.POSITIVE_INFINITY,
  );
  const keys = members.map(({ deleted, start, stateRevision, isEssential }): DeletedKey => {
    const { key, revision, object, recreatedRevision = 0 } = deleted;
    // An encrypted object shows no UID. It is taken to be restored if it has come back after others were.
    const isAmongRestored = object?.uid === "" && deleted.state === "replaced" && recreatedRevision > rescueRevision;
    const state = isAmongRestored ? "restored" : deleted.state;
    const isTerminating = !Number.isFinite(revision) && !deleted.isTakenBack;
    return {
      key: toBytes(key),
      revision: start,
      stateRevision: Math.max(stateRevision, first),
      isEssential: isEssential && !(state === "replaced" && deleted.hasSubstitute),
      isEncrypted: object?.uid === "",
      namespace: object && scopeOf(object.place),
      state: isTerminating ? "terminating" : state,
      isHeld: isTerminating && object !== undefined && !holdsOthers(object.place),
      isTakenBack: deleted.isTakenBack ?? false,
      disk: diskOf(deleted, last),
    };
  });
  const deletions = members.map(({ deleted }) => deleted).sort((a, b) => a.revision - b.revision);
  const [earliest, latest] = [deletions[0], deletions.at(-1)] as [Deleted, Deleted];
  const isUndated = rest.revision > last;
  // One request is whole. A script, or what Kubernetes does in steps, may have begun before the oldest revision.
  const hasSteps =
    latest.revision > rest.revision || rest.revision <= first + 1 || deletions.some(({ object }) => object);
  return {
    ...rest,
    id: isUndated ? `${rest.revision}:${keyText(toBytes(label ?? ""))}` : String(rest.revision),
    isUndated,
    isCut: first > 1 && !isUndated && hasSteps && rest.revision < first + GAP_REVISIONS,
    lastRevision: Math.max(Math.min(last, latest.revision), rest.revision),
    timeMs: timeMs ?? earliest.timeMs,
    earliestMs: timeMs === undefined ? earliest.earliestMs : undefined,
    lastTimeMs: latest.timeMs,
    isLeased: deletions.every((each) => each.lease !== 0n && !isLock(each) && !each.object),
    etcdPrefix: deletions.flatMap(({ object }) => object?.place.prefix ?? []).find((each) => each !== "/openshift.io"),
    keys: keys.sort((a, b) => Buffer.compare(a.key, b.key)),
    part,
    ...countsOf(keys),
  };
}

/** Returns the open accidents whose time is known, in groups that followed each other closely. Each group is oldest first. */
export function adjacentGroups(entries: readonly Deletion[]): Deletion[][] {
  const open = entries
    .filter((each) => !each.isRoutine && !each.isUndated && isOpen(each))
    .sort((a, b) => a.revision - b.revision);
  return [...groupBy(open, ({ part }) => part).values()].flatMap((same) => {
    const groups: Deletion[][] = [];
    let end = { revision: Number.NEGATIVE_INFINITY, timeMs: undefined as number | undefined };
    for (const each of same) {
      if (!isSoonAfter(end, each)) groups.push([]);
      groups.at(-1)?.push(each);
      if (each.lastRevision > end.revision) end = { revision: each.lastRevision, timeMs: each.lastTimeMs };
    }
    return groups;
  });
}
