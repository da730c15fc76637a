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
}

/** Keys in a group. A single value may be larger than a megabyte. */
export const GROUP_KEYS = 64;
