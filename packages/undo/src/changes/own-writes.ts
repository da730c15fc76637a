// Records which revisions a run has written, so that its undo leaves those of other clients alone. The records are lines
// of text, which the journal keeps for a later run of the same command.
import { createHash } from "node:crypto";
import { type Change, isDelete, type Span, widened } from "./plan.ts";
import type { Transactions } from "./transactions.ts";
import type { WantedValue } from "./wanted.ts";

export type Revisions = [first: number, last: number];

/** One change of a request. It shows at which revision the request was applied, if at all. */
interface Sample {
  readonly key: Uint8Array;
  /** A revision before the request. */
  readonly after: number;
  /** Of the key that it replaces; 0 for none. */
  readonly modRevision: number;
  readonly digest: string;
}

const digestOf = (state: WantedValue | undefined): string =>
  state ? createHash("sha256").update(`${state.lease} `).update(state.value).digest("hex").slice(0, 8) : "deleted";

const hexOf = (key: Uint8Array): string => Buffer.from(key).toString("hex");

export class OwnWrites {
  readonly #revisions = new Set<number>();
  /** By the number of the request. */
  readonly #unanswered = new Map<number, Sample>();
  readonly #save: (record: string) => void;
  #requests = 0;
  #latest: number;
  /** Contains all keys that were written. */
  span: Span | undefined;

  /**
   * @param revision the revision at which this run began
   * @param earlier the records of earlier runs
   */
  constructor(revision: number, earlier: readonly string[], save: (record: string) => void) {
    this.#latest = revision;
    this.#save = save;
    for (const record of earlier) this.#apply(record);
  }

  get hasUnanswered(): boolean {
    return this.#unanswered.size > 0;
  }

  /** The revisions that are known to be the run's, in order. */
  get ranges(): readonly Revisions[] {
    const ranges: Revisions[] = [];
    for (const revision of [...this.#revisions].sort((a, b) => a - b)) {
      const open = ranges.at(-1);
      if (open?.[1] === revision - 1) open[1] = revision;
      else ranges.push([revision, revision]);
    }
    return ranges;
  }

  /** Call before the first write. */
  begin({ first, last }: Span): void {
    for (const key of [first, last]) this.#record(`key ${hexOf(key)}`);
  }

  /** Call before a request. Returns a function that takes its revision, or 0 if it has changed nothing. */
  send(change: Change): (revision: number) => void {
    const request = this.#requests;
    const digest = digestOf(isDelete(change) ? undefined : change.kv);
    this.#record(
      `sent ${request} ${this.#latest} ${change.prevKv?.modRevision ?? 0} ${digest} ${hexOf(change.kv.key)}`,
    );
    return (revision) => this.#record(`answered ${request} ${revision}`);
  }

  /** Looks up the requests without an answer in the cluster's history. */
  async resolve(transactions: Transactions): Promise<void> {
    for (const [request, sample] of this.#unanswered) {
      this.#record(`answered ${request} ${await revisionOf(transactions, sample)}`);
    }
  }

  #record(record: string): void {
    this.#apply(record);
    this.#save(record);
  }

  /** Skips a record that a crash has cut off. */
  #apply(record: string): void {
    const [, key] = /^key ([\da-f]+)$/.exec(record) ?? [];
    if (key) this.span = widened(this.span, Buffer.from(key, "hex"));

    const sent = /^sent (\d+) (\d+) (\d+) (\w+) ([\da-f]+)$/.exec(record);
    if (sent) {
      const [, request, after, modRevision, digest = "", hex = ""] = sent;
      const sample = { key: Buffer.from(hex, "hex"), after: Number(after), modRevision: Number(modRevision), digest };
      this.#unanswered.set(Number(request), sample);
      this.#requests = Number(request) + 1;
    }

    const [, request, revision] = /^answered (\d+) (\d+)$/.exec(record) ?? [];
    const sample = this.#unanswered.get(Number(request));
    if (!sample) return;
    this.#unanswered.delete(Number(request));
    if (Number(revision) <= sample.after) return;
    this.#revisions.add(Number(revision));
    this.#latest = Math.max(this.#latest, Number(revision));
  }
}

/** Finds the first change of the key by bisection. Returns 0 if there is none, or if it is another client's. */
async function revisionOf(transactions: Transactions, { key, after, modRevision, digest }: Sample): Promise<number> {
  const { header } = await transactions.send({ success: [{ request: { kind: "requestRange", value: { key } } }] });
  const stateAt = async (revision: number) => (await transactions.read([key], revision))[0];
  const hasChangedAt = async (revision: number): Promise<boolean> =>
    ((await stateAt(revision))?.modRevision ?? 0) !== modRevision;

  let low = after;
  let high = header?.revision ?? after;
  if (!(await hasChangedAt(high))) return 0;
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2);
    if (await hasChangedAt(middle)) high = middle;
    else low = middle;
  }
  return digestOf(await stateAt(high)) === digest ? high : 0;
}
