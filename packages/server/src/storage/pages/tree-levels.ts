/**
 * Builds the branches of a tree bottom-up from sorted leaves. Keeps one unfinished branch per level in memory, plus the
 * previous branch, which can hand over a child so that the last branch does not end up with a single child.
 */
export interface Child<Key = Uint8Array> {
  readonly key: Key;
  readonly page: number;
}

/** `Key`: the keys, or only their lengths if just the layout is needed. */
interface BranchFormat<Key> {
  /** Space for children in a page in bytes, and their maximum number. */
  readonly bytesMax: number;
  readonly childrenMax: number;
  childBytes(child: Child<Key>, isFirst: boolean): number;
  /** Writes a branch; returns its page number. */
  write(children: readonly Child<Key>[]): number;
}

interface Level<Key> {
  open: Child<Key>[];
  openBytes: number;
  previous?: Child<Key>[];
}

export class TreeLevels<Key = Uint8Array> {
  readonly #format: BranchFormat<Key>;
  readonly #levels: Level<Key>[] = [];
  /** Number of branch levels; valid after close(). */
  height = 0;

  constructor(format: BranchFormat<Key>) {
    this.#format = format;
  }

  addLeaf(child: Child<Key>): void {
    this.#add(0, child);
  }

  #add(height: number, child: Child<Key>): void {
    const { bytesMax, childrenMax, childBytes } = this.#format;
    this.#levels[height] ??= { open: [], openBytes: 0 };
    const level = this.#levels[height];
    const count = level.open.length;
    // At least two children per branch, however long their keys: with one, the tree would never get narrower.
    if (count >= 2 && (level.openBytes + childBytes(child, false) > bytesMax || count === childrenMax)) {
      if (level.previous) this.#writeBranch(height, level.previous);
      level.previous = level.open;
      level.open = [];
      level.openBytes = 0;
    }
    level.openBytes += childBytes(child, level.open.length === 0);
    level.open.push(child);
  }

  #writeBranch(height: number, children: readonly Child<Key>[]): void {
    this.#add(height + 1, { key: (children[0] as Child<Key>).key, page: this.#format.write(children) });
  }

  /** Writes all levels; returns the page number of the root. Requires at least one leaf. */
  close(): number {
    for (; ; this.height++) {
      const { open, previous } = this.#levels[this.height] as Level<Key>;
      if (!previous) {
        // The only node of its level: it is the root, unless it has a single child, which is then the root.
        if (open.length === 1) return (open[0] as Child<Key>).page;
        this.height++;
        return this.#format.write(open);
      }
      if (open.length < 2 && previous.length > 2) open.unshift(previous.pop() as Child<Key>);
      this.#writeBranch(this.height, previous);
      this.#writeBranch(this.height, open);
    }
  }
}
