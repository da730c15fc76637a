// What a source of keys, such as a file or an earlier revision, gives to `makeChanges`.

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
  /** A key is changed even if others update it meanwhile, unless they delete it and create it again. */
  readonly ignoresUpdates?: boolean;
  /** Returns the form in which a value is compared and shown, if that is not the stored one. */
  readonly contentOf?: ((key: Uint8Array, value: Uint8Array) => Uint8Array) | undefined;
  /**
   * Examines all changes before the first write; a deletion has no value. Returns undefined to make them as they are.
   * @throws to refuse them
   */
  arrange?(changes: () => Iterable<KeyChange>): Promise<Arrangement | undefined>;
  /** Returns lines that say how to take back what was written after a revision, in place of a revert of the range. */
  undoText?(before: number): Promise<string>;
}

export interface KeyChange {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}

/** How to make changes that depend on each other. */
export interface Arrangement {
  /** Lower stages are written first; undefined leaves a key out. */
  stageOf(key: Uint8Array): number | undefined;
  /** Returns what to write in place of a wanted value. */
  valueFor(key: Uint8Array, value: Uint8Array): Uint8Array;
  /** Called after the confirmation, before all writes. @throws to stop the run */
  prepare(signal: AbortSignal): Promise<void>;
  /** Time between two stages. */
  readonly pauseMs: number;
  /** Made before the first stage, and after the last. */
  readonly before: readonly Edit[];
  readonly after: readonly Edit[];
}

/** Changes a key that others write too, starting from whatever value it has. */
export interface Edit {
  readonly key: Uint8Array;
  /** Returns the new value, or undefined if none is needed, as for its own result. @throws to stop the run */
  apply(value: Uint8Array | undefined): Promise<Uint8Array | undefined>;
}

/** Keys in a group. A single value may be larger than a megabyte. */
export const GROUP_KEYS = 64;
