/**
 * The queue of the contenders of this process that share one lease, and therefore one key. The cluster cannot tell
 * them apart, so only the first may use the key.
 */
import { idOfKey } from "../bytes.ts";

/** By client and key. */
const queues = new WeakMap<object, Map<string, Set<Place>>>();

export class Place {
  /** Resolves when this place is the first. */
  readonly reached: Promise<void>;
  readonly #ofClient: Map<string, Set<Place>>;
  readonly #id: string;
  readonly #queue: Set<Place>;
  #wake = (): void => {};

  /** Joins the end of the queue. */
  constructor(client: object, key: Uint8Array) {
    this.reached = new Promise((resolve) => {
      this.#wake = resolve;
    });
    this.#id = idOfKey(key);
    this.#ofClient = queues.get(client) ?? new Map();
    this.#queue = this.#ofClient.get(this.#id) ?? new Set();
    queues.set(client, this.#ofClient.set(this.#id, this.#queue.add(this)));
    if (this.isFirst) this.#wake();
  }

  get isFirst(): boolean {
    return this.#queue.values().next().value === this;
  }

  leave(): void {
    this.#queue.delete(this);
    const [first] = this.#queue;
    if (first) first.#wake();
    else this.#ofClient.delete(this.#id);
  }
}
