/** All keys with a prefix, read page by page at one revision. */
import type { BytesLike } from "./bytes.ts";
import { Entry } from "./entry.ts";
import { stoppable } from "./iterators.ts";
import type { GetOptions, KvClient } from "./kv.ts";

/**
 * The result of `getAll()`: an async iterable that yields any number of entries in key order. Its methods collect all
 * entries in memory.
 */
export class Listing implements AsyncIterable<Entry> {
  readonly #kv: KvClient;
  readonly #prefix: BytesLike;
  readonly #options: GetOptions;

  constructor(kv: KvClient, prefix: BytesLike, options: GetOptions) {
    this.#kv = kv;
    this.#prefix = prefix;
    this.#options = { ...options, prefix: true };
  }

  [Symbol.asyncIterator](): AsyncGenerator<Entry, void, void> {
    return stoppable(this.#options, ({ signal }) => this.#read({ signal }));
  }

  async *#read(options: GetOptions): AsyncGenerator<Entry, void, void> {
    for await (const { kvs } of this.#kv.getStream(this.#prefix, { ...this.#options, ...options })) {
      for (const kv of kvs) yield new Entry(kv);
    }
  }

  async #map<T>(as: (entry: Entry) => T): Promise<Map<string, T>> {
    const map = new Map<string, T>();
    for await (const entry of this.#read({})) map.set(entry.key, as(entry));
    return map;
  }

  /** Returns the values as text, by key. */
  strings(): Promise<Map<string, string>> {
    return this.#map((entry) => entry.string());
  }

  numbers(): Promise<Map<string, number>> {
    return this.#map((entry) => entry.number());
  }

  /** Returns the values parsed as JSON, by key. `T` is not checked. */
  json<T = unknown>(): Promise<Map<string, T>> {
    return this.#map((entry) => entry.json<T>());
  }

  bytes(): Promise<Map<string, Uint8Array>> {
    return this.#map((entry) => entry.value);
  }

  /** Returns the keys without reading their values. */
  async keys(): Promise<string[]> {
    const keys: string[] = [];
    for await (const entry of this.#read({ keysOnly: true })) keys.push(entry.key);
    return keys;
  }

  /** Returns the number of keys with the prefix, whatever the limit. */
  async count(): Promise<number> {
    return (await this.#kv.get(this.#prefix, { ...this.#options, countOnly: true })).count;
  }
}
