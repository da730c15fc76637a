/**
 * Queue that serves its groups round-robin: the first item of a group waits for at most one item from each other group,
 * however many items those groups have queued.
 */
export class FairQueue<T> {
  /** Groups in the order in which they are served; none is empty. */
  readonly #groups = new Map<string, T[]>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  push(group: string, item: T): void {
    const items = this.#groups.get(group);
    if (items) items.push(item);
    else this.#groups.set(group, [item]);
    this.#size++;
  }

  shift(): T | undefined {
    const [next] = this.#groups;
    if (!next) return undefined;
    const [group, items] = next;
    this.#groups.delete(group);
    if (items.length > 1) this.#groups.set(group, items);
    this.#size--;
    return items.shift();
  }

  /** Removes and returns the newest item of the longest group. */
  dropFromLongest(): T | undefined {
    let longest: T[] = [];
    for (const items of this.#groups.values()) if (items.length > longest.length) longest = items;
    const newest = longest.at(-1);
    this.remove((item) => item === newest);
    return newest;
  }

  /** Removes and returns all items that match. */
  remove(matches: (item: T) => boolean): T[] {
    const removed: T[] = [];
    for (const [group, items] of this.#groups) {
      const kept = items.filter((item) => !matches(item));
      if (kept.length === items.length) continue;
      removed.push(...items.filter(matches));
      if (kept.length > 0) this.#groups.set(group, kept);
      else this.#groups.delete(group);
    }
    this.#size -= removed.length;
    return removed;
  }
}
