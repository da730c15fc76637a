import type { ResponseHeader } from "@etcd-ts/client/wire";

/** Bounds the memory at about 16 MB. A new run begins only where another client has written in between. */
const RUNS_MAX = 1_000_000;

/** The revisions that one client's writes have got, as runs of consecutive numbers. */
export class OwnRevisions {
  readonly #firsts: number[] = [];
  readonly #lasts: number[] = [];
  readonly #runsMax: number;
  #clusterId: bigint | undefined;
  #isComplete = true;

  constructor(runsMax = RUNS_MAX) {
    this.#runsMax = runsMax;
  }

  /** @param header of the response to a put */
  add(header: ResponseHeader | undefined): void {
    const last = this.#lasts.at(-1) ?? Number.NEGATIVE_INFINITY;
    this.#isComplete = this.isCompleteAt(header) && header?.revision !== last;
    if (!header || !this.#isComplete) return;

    this.#clusterId = header.clusterId;
    if (header.revision === last + 1) this.#lasts.pop();
    else this.#firsts.push(header.revision);
    this.#lasts.push(header.revision);
  }

  /** Returns false if there were too many runs, or if a restore has given the revisions another meaning. */
  isCompleteAt(header: ResponseHeader | undefined): boolean {
    if (!header || !this.#isComplete || this.#firsts.length > this.#runsMax) return false;
    return header.clusterId === (this.#clusterId ?? header.clusterId) && header.revision >= (this.#lasts.at(-1) ?? 0);
  }

  has(revision: number): boolean {
    let low = 0;
    let high = this.#lasts.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#lasts[middle] as number) < revision) low = middle + 1;
      else high = middle;
    }
    return (this.#firsts[low] ?? Number.POSITIVE_INFINITY) <= revision;
  }
}
