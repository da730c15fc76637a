/**
 * Builds the branches of a tree bottom-up from sorted leaves. Keeps one unfinished branch per level in memory, plus the
 * previous branch, which can hand over a child so that the last branch does not end up with a single child.
 */
export interface Child<Key extends { readonly length: number } = Uint8Array> {
  readonly key: Key;
  readonly page: number;
}

/** `Key`: the keys, or only their lengths if just the layout is needed. */
export interface BranchFormat<Key extends { readonly length: number } = Uint8Array> {
  /** Space for children in a page in bytes, and their maximum number. */
  readonly bytesMax: number;
  readonly childrenMax: number;
  childBytes(child: Child<Key>, isFirst: boolean): number;
  /** Writes a branch; returns its page number. */
  write(children: readonly Child<Key>[]): number;
}

interface Node<Key extends { readonly length: number }> {
  children: Child<Key>[];
  bytes: number;
}

interface Level<Key extends { readonly length: number }> {
  open: Node<Key>;
  previous: Node<Key> | undefined;
}

export class TreeLevels<Key extends { readonly length: number } = Uint8Array> {
  readonly #format: BranchFormat<Key>;
  readonly #levels: Level<Key>[] = [];

  constructor(format: BranchFormat<Key>) {
    this.#format = format;
  }

  /** Number of branch levels; valid after close(). */
  height = 0;

  addLeaf(child: Child<Key>): void {
    this.#add(0, child);
  }

  #add(height: number, child: Child<Key>): void {
    let level = this.#levels[height];
    if (!level) {
      level = { open: { children: [], bytes: 0 }, previous: undefined };
      this.#levels[height] = level;
    }
    const { open } = level;
    const bytes = this.#format.childBytes(child, open.children.length === 0);
    // At least two children per branch, however long their keys: with one, the tree would never get narrower.
    if (
      open.children.length >= 2 &&
      (open.bytes + bytes > this.#format.bytesMax || open.children.length === this.#format.childrenMax)
    ) {
      if (level.previous) this.#writeBranch(height, level.previous);
      level.previous = open;
      level.open = { children: [], bytes: 0 };
    }
    level.open.bytes += this.#format.childBytes(child, level.open.children.length === 0);
    level.open.children.push(child);
  }

  #writeBranch(height: number, node: Node<Key>): void {
    const page = this.#format.write(node.children);
    this.#add(height + 1, { key: (node.children[0] as Child<Key>).key, page });
  }

  /** Writes all levels; returns the page number of the root. Requires at least one leaf. */
  close(): number {
    for (let height = 0; ; height++) {
      const level = this.#levels[height] as Level<Key>;
      const { open, previous } = level;
      if (!previous) {
        this.height = height;
        // The only node of its level: it is the root, unless it has a single child, which is then the root.
        if (open.children.length === 1 && !this.#levels[height + 1]) return (open.children[0] as Child<Key>).page;
        this.height = height + 1;
        if (!this.#levels[height + 1]) return this.#format.write(open.children);
      } else {
        if (open.children.length < 2 && previous.children.length > 2) {
          open.children.unshift(previous.children.pop() as Child<Key>);
        }
        this.#writeBranch(height, previous);
        level.previous = undefined;
      }
      this.#writeBranch(height, open);
    }
  }
}
