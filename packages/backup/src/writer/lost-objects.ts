// Notices objects that disappear from the chain of a running backup, as after a lifecycle rule.
import { type Base, chainFolder, parseName, type Repository, readCatalog, segmentPattern } from "../index.ts";

export class LostObjects {
  readonly #repository: Repository;
  readonly #report: (loss: string) => void;
  /** The gaps that have been examined, by the pattern of their first segment. */
  readonly #known = new Set<string>();

  /** @param report called once for each loss */
  constructor(repository: Repository, report: (loss: string) => void) {
    this.#repository = repository;
    this.#report = report;
  }

  /** Reports a loss that needs a new base. @param gap the pattern of its first segment, if it is one */
  add(loss: string, gap: string | undefined): void {
    if (gap !== undefined) this.#known.add(gap);
    this.#report(`${loss}; saving a new base`);
  }

  /** Returns whether the last frame can still be restored from the newest base. */
  async check(base: Base, lastFrame: number): Promise<boolean> {
    const repository = this.#repository;
    const objects = await repository.store.list(`${chainFolder(base.chain)}/`);
    const names = objects.map(({ name }) => name).sort();
    const snapshot = objects.find(({ name }) => name === base.snapshot.name);
    const [gap] = gapsIn(names, base.frame, lastFrame).map((frame) => segmentPattern(base.chain, frame));
    const missing = !names.includes(base.name) ? base.name : !snapshot ? base.snapshot.name : gap;
    if (missing === undefined && snapshot?.bytes === base.snapshot.bytes) {
      await this.#checkEarlier(base, names);
      return true;
    }
    const state = missing === undefined ? "damaged" : "missing";
    this.add(`${repository.pathOf(missing ?? base.snapshot.name)} is ${state}`, gap);
    return false;
  }

  /** Pruning leaves gaps too. Only the catalog tells them apart, and it is read only for a new gap. */
  async #checkEarlier({ chain, frame }: Base, names: readonly string[]): Promise<void> {
    const gaps = gapsIn(names, 1, frame - 1).map((first) => segmentPattern(chain, first));
    if (gaps.every((gap) => this.#known.has(gap))) return;
    const { spans } = await readCatalog(this.#repository);
    for (const { chain: number, missing, lastRevision } of spans) {
      if (number !== chain || missing === undefined || this.#known.has(missing)) continue;
      this.#known.add(missing);
      const path = this.#repository.pathOf(missing);
      this.#report(`${path} is missing; the revisions from ${lastRevision + 1} to the next base cannot be restored`);
    }
    for (const gap of gaps) this.#known.add(gap);
  }
}

/** Returns the first frame of each gap in a range of frames. @param names sorted */
function gapsIn(names: readonly string[], firstFrame: number, lastFrame: number): number[] {
  const gaps: number[] = [];
  let next = firstFrame;
  for (const named of names.map(parseName)) {
    if (named?.kind !== "segment") continue;
    if (named.firstFrame > next) gaps.push(next);
    next = Math.max(next, named.lastFrame + 1);
  }
  return [...gaps, next].filter((frame) => frame <= lastFrame);
}
