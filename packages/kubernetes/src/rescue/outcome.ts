// The state of a cluster after a set of changes, which the checks examine, and what they find.
import { type Place, shortName } from "../keys.ts";
import type { Cluster } from "./cluster.ts";
import { listText, type Stored } from "./stored.ts";

/** Changes a key that others write too, starting from whatever value it has. */
export interface Edit {
  readonly key: Uint8Array;
  /**
   * Returns the new value, or undefined if none is needed, as for its own result. Called again if the key changes meanwhile.
   * @throws to stop the run
   */
  apply(value: Uint8Array | undefined): Promise<Uint8Array | undefined>;
}

/** Returns the value that the source has for a key. */
export type ReadSource = (key: string) => Promise<Uint8Array | undefined>;

export class Outcome {
  readonly cluster: Cluster;
  /** The objects that are written, and the keys that are deleted. */
  readonly puts = new Map<string, Stored>();
  readonly deletes = new Set<string>();
  /** Keys that an edit writes instead. */
  readonly replaced = new Set<string>();
  /** Reasons to refuse, each with its cure. */
  readonly problems: string[] = [];
  /** The problems that concern only some objects. */
  readonly stuck = new Map<string, readonly Stored[]>();
  readonly warnings: string[] = [];

  readonly #readSource: ReadSource | undefined;
  readonly #target: Place | undefined;
  #isOwnSource: Promise<boolean> | undefined;

  /**
   * @param readSource undefined if the values come from the cluster's own history
   * @param target the one object that was asked for, if any
   */
  constructor(cluster: Cluster, readSource: ReadSource | undefined, target: Place | undefined) {
    this.#target = target;
    this.cluster = cluster;
    this.#readSource = readSource;
  }

  /** Returns whether the values come from this cluster. */
  async isOwnSource({ prefix }: Place): Promise<boolean> {
    if (!this.#readSource) return true;
    this.#isOwnSource ??= this.cluster.isSameAs(prefix, this.#readSource);
    return await this.#isOwnSource;
  }

  refuse(objects: readonly Stored[], problem: string): void {
    this.problems.push(problem);
    this.stuck.set(problem, objects);
  }

  /** Adds the cure that works for every object but the one that was asked for. */
  orExclude(cure: string, place: Place): string {
    const isTarget = this.#target !== undefined && shortName(this.#target) === shortName(place);
    return isTarget ? cure : `${cure}, or leave it out with --exclude ${shortName(place)}`;
  }

  /** Takes objects out, and names them in a warning. */
  leaveOut(objects: ReadonlySet<Stored>, reason: string): void {
    const names = Array.from(objects, ({ place }) => shortName(place));
    for (const { key } of objects) this.puts.delete(key);
    if (names.length > 0) this.warnings.push(`left out, because ${reason}: ${listText(names)}`);
  }

  putsOf(resource: string): Stored[] {
    return [...this.puts.values()].filter(({ place }) => place.resource === resource);
  }

  isChanged(key: string): boolean {
    return this.puts.has(key) || this.deletes.has(key);
  }

  async object(key: string): Promise<Stored | undefined> {
    return this.isChanged(key) ? this.puts.get(key) : await this.cluster.object(key);
  }
}
