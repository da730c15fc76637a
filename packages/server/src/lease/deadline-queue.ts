/** A binary min-heap of IDs ordered by time. The caller keeps each entry, to move or delete it without a lookup. */

export interface Deadline {
  readonly id: bigint;
  atMs: number;
  position: number;
}

export class DeadlineQueue {
  #heap: Deadline[] = [];

  get size(): number {
    return this.#heap.length;
  }

  /** Moves `known` if it is still queued, and otherwise adds the ID. Returns the entry. */
  set(id: bigint, atMs: number, known: Deadline | undefined): Deadline {
    const entry = this.#has(known) ? known : { id, atMs, position: this.#heap.length };
    entry.atMs = atMs;
    this.#heap[entry.position] = entry;
    this.#up(entry);
    this.#down(entry);
    return entry;
  }

  #has(entry: Deadline | undefined): entry is Deadline {
    return entry !== undefined && this.#heap[entry.position] === entry;
  }

  /** Ignores an entry that is not queued. */
  delete(entry: Deadline | undefined): void {
    if (!this.#has(entry)) return;
    const last = this.#heap.pop() as Deadline; // not empty: contains at least `entry`
    if (last === entry) return;
    last.position = entry.position;
    this.#heap[last.position] = last;
    this.#up(last);
    this.#down(last);
  }

  /** Returns the entry with the earliest time. */
  peek(): Deadline | undefined {
    return this.#heap[0];
  }

  clear(): void {
    this.#heap = [];
  }

  #up(entry: Deadline): void {
    while (entry.position > 0) {
      const parent = this.#heap[(entry.position - 1) >> 1] as Deadline; // in range: 0 <= index < position
      if (parent.atMs <= entry.atMs) return;
      this.#swap(parent, entry);
    }
  }

  #down(entry: Deadline): void {
    for (;;) {
      const left = this.#heap[2 * entry.position + 1];
      const right = this.#heap[2 * entry.position + 2];
      const child = right && left && right.atMs < left.atMs ? right : left;
      if (!child || entry.atMs <= child.atMs) return;
      this.#swap(entry, child);
    }
  }

  #swap(a: Deadline, b: Deadline): void {
    const position = a.position;
    a.position = b.position;
    b.position = position;
    this.#heap[a.position] = a;
    this.#heap[b.position] = b;
  }
}
