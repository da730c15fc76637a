// Keys as they travel between two processes. Cloning an object with two buffers for each key would take longer than
// reading the key from its file.
import type { StoredKey } from "./source.ts";

export interface PackedKeys {
  /** Each key, followed by its value. */
  readonly bytes: Uint8Array;
  /** FIELDS numbers for each key. */
  readonly numbers: Float64Array;
  readonly leases: BigInt64Array;
}

const FIELDS = 6;
const NO_SIZE = -1;
const NO_VALUE = new Uint8Array(0);

export function packKeys(kvs: readonly StoredKey[]): PackedKeys {
  const bytes = Buffer.allocUnsafe(kvs.reduce((sum, { key, value }) => sum + key.length + value.length, 0));
  const numbers = new Float64Array(FIELDS * kvs.length);
  const leases = new BigInt64Array(kvs.length);
  let at = 0;
  kvs.forEach(({ key, value, valueBytes = NO_SIZE, createRevision, modRevision, version, lease }, i) => {
    bytes.set(key, at);
    if (value.length > 0) bytes.set(value, at + key.length);
    at += key.length + value.length;

    const first = FIELDS * i;
    numbers[first] = key.length;
    numbers[first + 1] = value.length;
    numbers[first + 2] = valueBytes;
    numbers[first + 3] = createRevision;
    numbers[first + 4] = modRevision;
    numbers[first + 5] = version;
    leases[i] = lease;
  });
  return { bytes, numbers, leases };
}

/** The keys and values are views of `bytes`. */
export function unpackKeys({ bytes, numbers, leases }: PackedKeys): StoredKey[] {
  const kvs: StoredKey[] = [];
  for (let i = 0, at = 0; i < leases.length; i++) {
    const first = FIELDS * i;
    const keyEnd = at + numbers[first]!;
    const valueEnd = keyEnd + numbers[first + 1]!;
    const valueBytes = numbers[first + 2]!;
    const key = bytes.subarray(at, keyEnd);
    const value = valueEnd > keyEnd ? bytes.subarray(keyEnd, valueEnd) : NO_VALUE;
    const createRevision = numbers[first + 3]!;
    const modRevision = numbers[first + 4]!;
    const version = numbers[first + 5]!;
    const lease = leases[i]!;
    kvs.push(
      valueBytes === NO_SIZE
        ? { key, createRevision, modRevision, version, value, lease }
        : { key, createRevision, modRevision, version, value, lease, valueBytes },
    );
    at = valueEnd;
  }
  return kvs;
}
