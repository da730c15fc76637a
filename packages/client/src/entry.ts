/**
 * A key with its value, and its conversion to text, numbers and JSON. A conversion throws a TypeError if the value is
 * not in the requested format.
 */
import { isUtf8 } from "node:buffer";
import { inspect } from "node:util";
import { toText } from "./bytes.ts";
import type { KeyValue } from "./wire/index.ts";

/** A key and its value, as of the read or the event that returned it. */
export class Entry {
  readonly keyBytes: Uint8Array;
  readonly value: Uint8Array;
  /** Revision of the last change. */
  readonly modRevision: number;
  /** Revision of the put that created the key. */
  readonly createRevision: number;
  /** Number of puts since the key was created. */
  readonly version: number;
  /** The lease that the key is attached to; 0 for none. */
  readonly lease: bigint;

  constructor(kv: KeyValue) {
    this.keyBytes = kv.key;
    this.value = kv.value;
    this.modRevision = kv.modRevision;
    this.createRevision = kv.createRevision;
    this.version = kv.version;
    this.lease = kv.lease;
  }

  /** The key as text. */
  get key(): string {
    return decodeKey(this.keyBytes);
  }

  /** Makes console.log() show text. @internal */
  [inspect.custom](): object {
    const { keyBytes, value, ...rest } = this;
    return { key: toText(keyBytes), value: toText(value), ...rest };
  }

  /** Lets JSON.stringify() write the entry: the lease as a decimal string, and `key` and `text` if they are UTF-8. */
  toJSON(): object {
    const textOf = (bytes: Uint8Array): string | undefined => (isUtf8(bytes) ? toText(bytes) : undefined);
    return { key: textOf(this.keyBytes), text: textOf(this.value), ...(this as object), lease: String(this.lease) };
  }

  /** Returns the value as text. */
  string(): string {
    if (!isUtf8(this.value)) throw new TypeError(`the value of ${quote(this.keyBytes)} is not UTF-8`);
    return toText(this.value);
  }

  /** Parses the value as a number. Throws for an integer that a number cannot hold, such as a 64-bit ID. */
  number(): number {
    const text = toText(this.value);
    const number = text.trim() === "" ? Number.NaN : Number(text);
    if (Number.isNaN(number)) throw new TypeError(`the value of ${quote(this.keyBytes)} is not a number`);
    if (isRounded(text.trim(), number))
      throw new TypeError(
        `the value of ${quote(this.keyBytes)} is too large for a number; use BigInt() on its string()`,
      );
    return number;
  }

  /** Parses the value as JSON. `T` is not checked. */
  json<T = unknown>(): T {
    const text = this.string();
    try {
      return JSON.parse(text) as T;
    } catch (cause) {
      throw new TypeError(`the value of ${quote(this.keyBytes)} is not JSON`, { cause });
    }
  }
}

/** What put() has written for a large number is read back, although its last digits are not exact. */
function isRounded(text: string, number: number): boolean {
  if (Number.isSafeInteger(number) || !/^([+-]?\d+|0x[\da-f]+)$/i.test(text) || text === String(number)) return false;
  return !Number.isFinite(number) || BigInt(text) !== BigInt(number);
}

const quote = (key: Uint8Array): string => JSON.stringify(toText(key));

/** Decodes a key; throws a TypeError if it is not UTF-8, since lossy decoding would produce a different key. */
export function decodeKey(key: Uint8Array): string {
  if (!isUtf8(key)) throw new TypeError(`the key ${quote(key)} is not UTF-8; use its bytes`);
  return toText(key);
}

/**
 * Resolves to the entry, or to null if the key does not exist. Each method resolves to the entry's value in the
 * requested format, or to null if the key does not exist.
 */
export interface PendingEntry extends Promise<Entry | null> {
  string(): Promise<string | null>;
  number(): Promise<number | null>;
  /** `T` is not checked. */
  json<T = unknown>(): Promise<T | null>;
  bytes(): Promise<Uint8Array | null>;
}

export function pendingEntry(promise: Promise<Entry | null>): PendingEntry {
  const convert = async <T>(as: (entry: Entry) => T): Promise<T | null> => {
    const entry = await promise;
    return entry && as(entry);
  };
  return Object.assign(promise, {
    string: () => convert((entry) => entry.string()),
    number: () => convert((entry) => entry.number()),
    json: <T>() => convert((entry) => entry.json<T>()),
    bytes: () => convert((entry) => entry.value),
  });
}
