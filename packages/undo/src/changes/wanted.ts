// What a source of keys, such as a file or an earlier revision, gives to a run.
import type { Arrangement, Judged, KeyChange } from "@etcd-ts/kubernetes";

export interface WantedValue {
  readonly value: Uint8Array;
  readonly lease: bigint;
  /** The lease's time to live in seconds, if the source knows it. */
  readonly grantedTtl?: number | undefined;
}

export interface WantedKey {
  readonly key: Uint8Array;
  /** Undefined if the key should not exist. */
  readonly state: WantedValue | undefined;
}

export interface PlannedChange extends KeyChange {
  /** Whether an API server seems to have stored the old or the new value. */
  readonly isKubernetes: boolean;
}

export interface WantedState {
  /** The same text for the same wanted state, so that a later run recognises an unfinished one. */
  readonly id: string;
  /** A key that a user who may make the changes may also read. It need not exist. */
  readonly readableKey: Uint8Array;
  /**
   * Yields each key at most once, in groups that fit into memory. May omit keys that need no change at `revision`.
   * Called once, and read to its end before anything is written.
   */
  groups(revision: number): AsyncIterable<readonly WantedKey[]> | Iterable<readonly WantedKey[]>;
  /** Restores only missing keys, whatever --keep-existing says. */
  readonly keepsExisting?: boolean;
  /** Returns whether an existing key is written in spite of `keepsExisting`. */
  replaces?(key: Uint8Array): boolean;
  /** Returns whether another client has changed a key, where the revisions alone do not show that. */
  isChangedByOthers?(key: Uint8Array): boolean;
  /** A key is changed even if others update it meanwhile, unless they delete it and create it again. */
  readonly ignoresUpdates?: boolean;
  /** Each change must be made before the next one is sent, even if it needs a revision to itself. */
  readonly isOrdered?: boolean;
  /** Returns the form in which a value is compared and shown, if that is not the stored one. */
  readonly contentOf?: ((key: Uint8Array, value: Uint8Array) => Uint8Array) | undefined;
  /**
   * Examines all changes before the first write; a deletion has no value. Returns undefined to make them as they are.
   * @throws to refuse them
   */
  arrange?(changes: () => Iterable<PlannedChange>): Promise<Arrangement | undefined>;
  /** Returns lines that say how to take back what was written after a revision, in place of a revert of the range. */
  undoText?(before: number): Promise<string>;
  /** Reads back what the cluster has after a run. The verdict then decides the exit code, instead of skipped keys. */
  judge?(run: Judging): Promise<Verdict>;
}

/** A wanted state that keeps its values in a temporary file. */
export type HeldState = WantedState & Disposable;

export interface Judging {
  /** The keys that the run has tried to write or, in a dry run, would write. */
  readonly written: ReadonlySet<string>;
  readonly excluded: ReadonlySet<string>;
  readonly isDryRun: boolean;
}

export interface Verdict {
  /** Empty if the cluster could not be read. */
  readonly keys: readonly Judged[];
  /** Why the request is not fulfilled, even if all these keys are back. */
  readonly problem?: string | undefined;
  /** The source begins in the middle of the accident, or may: the keys that were deleted before are not among these. */
  readonly cutAtRevision?: number | undefined;
  /** The new objects that --replace has overwritten, and that running Pods may still use. */
  readonly displaced?: readonly string[];
  /** The accidents next to this one whose keys are still missing. */
  readonly adjacent?: readonly { readonly id: string; readonly summary: string; readonly command: string }[];
}

export const isFulfilled = ({ keys, problem }: Verdict): boolean =>
  problem === undefined && keys.every((each) => each.isFulfilled);

/** Keys in a group. A single value may be larger than a megabyte. */
export const GROUP_KEYS = 64;

export async function* inGroups<T>(items: AsyncIterable<T> | Iterable<T>): AsyncGenerator<T[]> {
  const group: T[] = [];
  for await (const item of items) if (group.push(item) === GROUP_KEYS) yield group.splice(0);
  if (group.length > 0) yield group;
}
