// The latest changes from the page, each with what it takes to undo it. That needs no history of the cluster.
const KEPT = 20;

export interface Undone {
  /** Undefined once the change is undone. Otherwise the user must first agree to a key without its lease. */
  readonly question?: string;
  /** What the undo has left as it is. */
  readonly note?: string | undefined;
  /** The key that has got its old name back. */
  readonly renamed?: { readonly from: string; readonly to: string } | undefined;
}

export interface Undoable extends Partial<Disposable> {
  /** Such as `Deleted /config/app`. */
  readonly title: string;
  /** @param detaches writes a key without its lease if that has ended @throws if it is not, or not wholly, undone */
  undo(detaches: boolean): Promise<Undone>;
}

export class UndoLog implements Disposable {
  #entries: {
    readonly id: number;
    readonly timeMs: number;
    readonly change: Undoable;
    state: "done" | "busy" | "undone";
  }[] = [];

  add(change: Undoable): void {
    this.#entries.unshift({ id: (this.#entries[0]?.id ?? 0) + 1, timeMs: Date.now(), change, state: "done" });
    for (const { change } of this.#entries.splice(KEPT)) change[Symbol.dispose]?.();
  }

  /** Returns the newest first. */
  list() {
    return this.#entries.map(({ id, timeMs, change: { title }, state }) => ({
      id,
      timeMs,
      title,
      isUndone: state === "undone",
    }));
  }

  async undo(id: number, detaches: boolean): Promise<Undone & { readonly title: string }> {
    const entry = this.#entries.find((each) => each.id === id);
    if (!entry) throw new Error(`only the last ${KEPT} changes can be undone here; use the Time view`);
    if (entry.state !== "done") throw new Error("this change has been undone, or is being undone");
    entry.state = "busy";
    try {
      const result = await entry.change.undo(detaches);
      if (result.question === undefined) entry.state = "undone";
      return { ...result, title: entry.change.title };
    } finally {
      if (entry.state === "busy") entry.state = "done";
    }
  }

  [Symbol.dispose](): void {
    for (const { change } of this.#entries.splice(0)) change[Symbol.dispose]?.();
  }
}
