// Guesses where the next page of a scan ends. etcd counts all keys up to the end of a request, whatever its limit, so
// the pages of a long range would make it count that range again and again. A wrong guess costs only another request.
import { FIRST_PAGE_KEYS, type Pair } from "./page-size.ts";

/** etcd counts this many keys in a few milliseconds, which is not worth the risk of a further request. */
const UNREAD_KEYS_MIN = 100_000;
/** The guess assumes that the next keys lie as close together as those of this many pages before. */
const PAGES_KEPT = 3;
/** Room for keys that lie further apart. */
const MARGIN = 1.5;
/** Keys are taken as numbers with this many bytes, after those that they share. */
const DIGIT_BYTES = 6;
/** A page with less than this share of its limit shows that the guess was wrong. */
const FILLED_MIN = 1 / 8;

function numberAt(key: Uint8Array, start: number): number {
  let number = 0;
  for (let at = start; at < start + DIGIT_BYTES; at++) number = 256 * number + (key[at] ?? 0);
  return number;
}

/** Returns the key that lies `factor` times as far after `to` as that is after `from`, if there is one. */
function extrapolate(
  { from, to }: Readonly<Record<"from" | "to", Uint8Array>>,
  factor: number,
): Uint8Array | undefined {
  let shared = 0;
  while (shared < from.length && from[shared] === to[shared]) shared++;

  // One shared byte takes the carry.
  const start = Math.max(shared - 1, 0);
  const distance = numberAt(to, start) - numberAt(from, start);
  const number = numberAt(to, start) + Math.floor(factor * distance) + 1;
  if (number >= 256 ** DIGIT_BYTES) return undefined;

  const end = Buffer.alloc(start + DIGIT_BYTES);
  end.set(to.subarray(0, start));
  end.writeUIntBE(number, start, DIGIT_BYTES);
  return end;
}

export class PageEnd {
  readonly #pages: { readonly first: Uint8Array; readonly keys: number }[] = [];
  #hasMissed = false;

  /** Returns a key after `key`; undefined if the page should reach to the end of the range. */
  guess({ key, limit, unread }: { key: Uint8Array; limit: number; unread: number }): Uint8Array | undefined {
    const from = this.#pages[0]?.first;
    const isLong = unread > UNREAD_KEYS_MIN + limit && Number.isFinite(unread);
    if (!from || !isLong || this.#hasMissed) return undefined;
    const keys = this.#pages.reduce((sum, page) => sum + page.keys, 0);
    // A first page begins a folder, and must get across the gap before it.
    const factor = limit > FIRST_PAGE_KEYS ? limit / keys : 1;
    return extrapolate({ from, to: key }, MARGIN * factor);
  }

  /** Returns false if the page has ended at the guess too early to tell anything about the next one. */
  notePage(kvs: readonly Pair[], { limit, isCut }: { limit: number; isCut: boolean }): boolean {
    this.#hasMissed = isCut && kvs.length < FILLED_MIN * limit;
    if (kvs[0]) this.#pages.push({ first: Buffer.from(kvs[0].key), keys: kvs.length });
    if (this.#pages.length > PAGES_KEPT) this.#pages.shift();
    return !this.#hasMissed;
  }
}
