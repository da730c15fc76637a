// The calls with which the page lists and searches keys.
import { keyText, mapBounded, PrefixSums } from "@etcd-ts/cli";
import {
  countKeys,
  eachKey,
  type KeySource,
  type KeySpan,
  listLevel,
  onlyKey,
  openFilter,
  pairedKeys,
  type StoredKey,
  searchKeys,
} from "@etcd-ts/sources";
import { prefixRange } from "../../args/keys.ts";
import { type Compared, type Comparison, type Fate, ignoringUnreadable, type Side } from "./comparison.ts";
import { keyOf, latin1 } from "./names.ts";
import type { Shown } from "./source.ts";

/** Entries in one answer. */
const PAGE_KEYS = 200;
/** A scan answers after this time with what it has found; the page then asks for more. */
const SCAN_MS = 1_000;
const TREEMAP_PREFIXES = 150;
const LARGEST_KEYS = 10;
export const REQUESTS_AT_ONCE = 8;

/** A part of the keys under a prefix. Revision 0 is the latest. */
export interface Part extends Compared {
  readonly prefix: string;
  /** `next` of the part before. */
  readonly from?: string | undefined;
}

interface Search extends Part {
  readonly text: string;
  readonly inValues: boolean;
  /** With `inValues`: the text is a regular expression. */
  readonly isRegex?: boolean;
  readonly ignoresCase?: boolean;
}

const spanOf = ({ prefix, from }: Part): KeySpan => ({
  ...prefixRange(keyOf(prefix)),
  ...(from && { key: keyOf(from) }),
});

/** A text with `*` or `?` is a glob for the whole key; any other is a part of the key. */
export function globOf(text: string, ignoresCase: boolean): string {
  if (/[*?]/.test(text)) return text;
  const either = (letter: string): string => `[${letter.toLowerCase()}${letter.toUpperCase()}]`;
  const literal = text.replace(/[[\\]/g, "\\$&");
  return `*${ignoresCase ? literal.replace(/\p{LC}/gu, either) : literal}*`;
}

export function keyCalls(source: Shown, separator: Uint8Array, comparison: Comparison) {
  /** Reads all values under a prefix. */
  async function usage({ prefix }: { prefix: string }, signal: AbortSignal) {
    const root = keyOf(prefix);
    const sums = new PrefixSums(2, { root, separator, top: TREEMAP_PREFIXES, depth: Number.POSITIVE_INFINITY });
    const keys = source.keys(signal, { isThrottled: true });
    // Each page is read at the latest revision, because that of the first could be compacted meanwhile.
    const latest: KeySource = { ...keys, read: (request) => keys.read({ ...request, revision: 0 }) };
    let largest: { key: string; bytes: number }[] = [];
    for await (const { key, value } of eachKey(latest, prefixRange(root), { revision: 0, keysOnly: false })) {
      const bytes = key.length + value.length;
      sums.add(key, bytes, 1);
      if (bytes <= (largest[LARGEST_KEYS - 1]?.bytes ?? 0)) continue;
      largest = [...largest, { key: keyText(key), bytes }].sort((a, b) => b.bytes - a.bytes).slice(0, LARGEST_KEYS);
    }
    const prefixes = sums
      .finish()
      .map(({ prefix, level, sums: [bytes = 0, keys = 0] }) => ({ prefix: keyText(prefix), level, bytes, keys }));
    return { prefixes, largest };
  }

  return {
    /** Lists one level. For an earlier revision, it also has what was added since. */
    async level(part: Part, signal: AbortSignal) {
      const sides = await comparison.sides(part, signal);
      const from = part.from ? keyOf(part.from) : undefined;
      const options = { prefix: keyOf(part.prefix), separator, limit: PAGE_KEYS, from };
      const list = async ({ keys, revision }: Side) => ({ keys, ...(await listLevel(keys, { ...options, revision })) });
      const [earlier, later] = await Promise.all([
        list(sides.earlier),
        sides.isOne ? undefined : list(sides.later).catch(ignoringUnreadable(sides)),
      ]);
      const levels = later ? [earlier, later] : [earlier];
      const [then = new Map<string, never>(), now = then] = levels.map(
        ({ entries }) => new Map(entries.map((each) => [latin1(each.key), each])),
      );
      const [end] = levels.flatMap(({ next }) => (next ? latin1(next) : [])).sort();
      const names = [...new Set([...then.keys(), ...now.keys()])].filter((name) => !end || name < end).sort();
      const entries = await mapBounded(names, REQUESTS_AT_ONCE, async (name) => {
        const [before, after] = [then.get(name), now.get(name)];
        const key = Buffer.from(name, "latin1");
        const isKey = (before?.stored ?? after?.stored) !== undefined;
        const isCompared = later !== undefined && (!before || sides.isVisible(isKey ? onlyKey(key) : prefixRange(key)));
        if (isKey) {
          const fate = isCompared ? await comparison.fate(sides, before?.stored, after?.stored) : undefined;
          return { key: keyText(key), counts: undefined, fate };
        }
        const counted = isCompared ? levels : [earlier];
        const counts = await Promise.all(counted.map(({ keys, revision }) => countKeys(keys, key, revision)));
        const fate: Fate = isCompared && !after ? "deleted" : !before ? "added" : undefined;
        return { key: keyText(key), counts, fate };
      });
      return { entries, next: end && keyText(Buffer.from(end, "latin1")) };
    },

    async search(part: Search, signal: AbortSignal) {
      const { text, inValues, isRegex, revision, ignoresCase = false } = part;
      const grep = isRegex ? text : text.replace(/[$()*+.?[-^{-}]/g, "\\$&");
      // An error must quote the expression as it was typed.
      if (inValues) await openFilter({ grep });
      const filter = await openFilter(
        inValues ? { grep: ignoresCase ? `(?i)${grep}` : grep } : { match: globOf(text, ignoresCase) },
      );
      const options = { ...spanOf(part), revision, filter, keysOnly: true, readValue: comparison.opened };
      const untilMs = Date.now() + SCAN_MS;
      let found: readonly StoredKey[] = [];
      let next: Uint8Array | undefined;
      for await (const page of searchKeys(source.keys(signal, { isThrottled: true }), options)) {
        found = found.concat(page.kvs);
        next = found[PAGE_KEYS]?.key ?? page.next;
        if (found.length >= PAGE_KEYS || Date.now() > untilMs) break;
      }
      const entries = found.slice(0, PAGE_KEYS).map(({ key }) => ({ key: keyText(key), fate: undefined }));
      return { entries, next: next && keyText(next), note: filter.note() };
    },

    /** Lists the keys that differ between a revision and the present. */
    async differences(part: Part, signal: AbortSignal) {
      const sides = await comparison.sides(part, signal);
      const keysOnly = !sides.isForeign;
      const read = ({ keys, revision }: Side) => eachKey(keys, spanOf(part), { revision, keysOnly });
      let untilMs: number | undefined;
      const entries = [];
      for await (const { key, earlier, later } of pairedKeys(read(sides.earlier), read(sides.later))) {
        untilMs ??= Date.now() + SCAN_MS;
        if (entries.length === PAGE_KEYS || Date.now() > untilMs)
          return { entries, next: keyText(key), note: undefined };
        if (!sides.isVisible(onlyKey(key))) continue;
        const fate = keysOnly ? await comparison.fate(sides, earlier, later) : comparison.fateOfValues(earlier, later);
        if (fate) entries.push({ key: keyText(key), fate });
      }
      const note = sides.isVisible(spanOf(part))
        ? undefined
        : "Keys that this user may not read in the cluster are not compared.";
      return { entries, next: undefined, note };
    },

    usage,
    space: async (request: { prefix: string }, signal: AbortSignal) => (await usage(request, signal)).prefixes,
  };
}
