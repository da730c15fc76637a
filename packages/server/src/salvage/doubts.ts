/** Everything that keeps a result from being provably complete. */
import type { Span } from "./timeline.ts";

/** `damaged`: the value may have wrong bytes. `revived`: the key may have been deleted. */
export type KeyDoubt = "missing" | "outdated" | "revived" | "damaged";

export class Doubts {
  /** Sentences without a final period. */
  readonly reasons = new Set<string>();
  /** By key ID. */
  readonly keys = new Map<number, KeyDoubt>();
  /** Keys of free pages that may or may not have been deleted. They have no weight, or a result that revives them would win. */
  readonly unreachedKeys: number[] = [];
  /** Revisions whose rows may be missing, ascending. */
  readonly revisions: Span[] = [];
  /** Indexes of the log that were needed and are lost, ascending. */
  readonly entries: Span[] = [];

  /** Whether the log has shown rows to be missing where the tree looks whole. */
  hasHiddenHoles = false;

  readonly #reasonsOfKeys = new Set<string>();

  addKey(keyId: number, doubt: KeyDoubt, reason: string): void {
    if (!this.keys.has(keyId)) this.keys.set(keyId, doubt);
    this.reasons.add(reason);
    this.#reasonsOfKeys.add(reason);
  }

  get namedKeys(): Map<number, KeyDoubt> {
    return new Map([...this.unreachedKeys.map((keyId) => [keyId, "missing"] as const), ...this.keys]);
  }

  /** Whether each reason comes with the keys that it concerns. */
  get areAllNamed(): boolean {
    return this.reasons.size === this.#reasonsOfKeys.size && this.revisions.length === 0;
  }

  get isEmpty(): boolean {
    return this.reasons.size === 0;
  }

  /** A measure for choosing between two results: lower is better. */
  get weight(): number {
    const sizeOf = (spans: readonly Span[]): number => spans.reduce((sum, { from, to }) => sum + to - from + 1, 0);
    return this.reasons.size + this.keys.size + this.revisions.length + sizeOf(this.entries);
  }
}

/** Appends a span to an ascending list, and joins it with the last one if they touch. */
export function appendSpan(spans: Span[], span: Span): void {
  if (span.from > span.to) return;
  const last = spans.at(-1);
  if (last && span.from <= last.to + 1) spans[spans.length - 1] = { from: last.from, to: Math.max(last.to, span.to) };
  else spans.push(span);
}

/** Returns whether a span overlaps one of an ascending list. */
export function overlaps(spans: readonly Span[], { from, to }: Span): boolean {
  let [low, high] = [0, spans.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((spans[middle] as Span).to < from) low = middle + 1;
    else high = middle;
  }
  return from <= to && low < spans.length && (spans[low] as Span).from <= to;
}
