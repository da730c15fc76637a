// Reads the keys of a list, whose values may be larger than memory.
import { Spool } from "@etcd-ts/cli";
import { FIRST_PAGE_KEYS, keyAfter, keysAfter } from "@etcd-ts/client/internal";
import { KeyValue } from "@etcd-ts/client/wire";
import { type KeySource, readKey, type StoredKey } from "./source.ts";

/**
 * Yields those of the keys that exist at a revision. Neighbours share a request.
 * @param keys in byte order
 */
export async function* eachListedKey(
  source: KeySource,
  keys: readonly Uint8Array[],
  revision: number,
): AsyncGenerator<StoredKey> {
  for (let at = 0, size = FIRST_PAGE_KEYS; at < keys.length;) {
    const group = keys.slice(at, at + size);
    const span = { key: group[0] as Uint8Array, rangeEnd: keyAfter(group.at(-1) as Uint8Array) };
    const { kvs, count } = await source.read({ ...span, revision, limit: group.length, keysOnly: false });
    let [next, found] = [0, 0];
    const comparedWith = ({ key }: StoredKey): number => Buffer.compare(group[next] as Uint8Array, key);
    for (const stored of kvs) {
      while (next < group.length && comparedWith(stored) < 0) next++;
      if (next === group.length || comparedWith(stored) > 0) continue;
      next++;
      found++;
      yield stored;
    }
    // Where most keys of the range are not on the list, single reads move fewer bytes.
    const isDense = 2 * found > kvs.length;
    size = isDense ? keysAfter(kvs) : FIRST_PAGE_KEYS;
    if (count <= kvs.length) next = group.length;
    const left = isDense ? [] : group.slice(next, next + FIRST_PAGE_KEYS);
    for (const stored of await Promise.all(left.map((key) => readKey(source, key, revision)))) if (stored) yield stored;
    at += next + left.length;
  }
}

/** Keeps keys with their values in a temporary file. */
export class KeySpool implements Disposable {
  readonly #spool = new Spool({ mayUseMemory: true });
  readonly #positions: number[] = [];
  readonly #lengths: number[] = [];

  /** Returns the number with which the key is read. The first is 0. */
  add(stored: StoredKey): number {
    const record = KeyValue.encode(stored);
    this.#lengths.push(record.length);
    return this.#positions.push(this.#spool.add(record)) - 1;
  }

  read(number: number): StoredKey {
    return KeyValue.decode(this.#spool.read(this.#positions[number] as number, this.#lengths[number] as number));
  }

  [Symbol.dispose](): void {
    this.#spool[Symbol.dispose]();
  }
}
