// Searches keys by a glob, and keys and values by a regular expression. Both run on RE2, whose time is linear in the
// text, so no pattern can hang a command or the server of the page.
import { keyAfter, keyAndEnd, type KeySpan, overlap, scanPages } from "@etcd-ts/client/internal";
import { badArgs, fromBytes, toBytes } from "@etcd-ts/cli";
import { openShownTexts, requiredWords } from "./shown-text.ts";
import type { KeySource, StoredKey } from "./source.ts";

export interface Patterns {
  /** For the whole key: `*` is any text, separators too, `?` one character, `[a-c]` and `[!a-c]` one of a set. */
  readonly match?: string | undefined;
  /** In Go's syntax, for a part of the key, the value, or the value as it is displayed. `^` and `$` match at each line. */
  readonly grep?: string | undefined;
  /** `grep` does not search the value as it is displayed. */
  readonly isStoredOnly?: boolean;
}

export interface Filter {
  /** Every key that matches starts with it. */
  readonly prefix: Uint8Array;
  readonly needsValues: boolean;
  /** Tests the glob. */
  hasKey(key: Uint8Array): boolean;
  /** Tests the regular expression. */
  hasText(stored: Pick<StoredKey, "key" | "value">): boolean;
  /** Says which values could not be searched so far; undefined if all could. */
  note(): string | undefined;
}

const EVERYTHING: Filter = {
  prefix: new Uint8Array(0),
  needsValues: false,
  hasKey: () => true,
  hasText: () => true,
  note: () => undefined,
};

/** An escaped character, a set, or any other character. */
const GLOB_PART = /\\(.)|\[([!^]?)((?:\\.|[^\\])(?:\\.|[^\\\]])*)\]|./gsu;

/** @throws ExitError 128 for a pattern that is not valid */
export async function openFilter({ match, grep, isStoredOnly }: Patterns): Promise<Filter> {
  if ((match ?? grep) === undefined) return EVERYTHING;
  const { RE2JS } = await import("re2js");
  const compile = (pattern: string, flags: number, name: string) => {
    try {
      RE2JS.compile(pattern); // an error would quote the flags as part of the pattern
      return RE2JS.compile(pattern, flags);
    } catch (error) {
      throw badArgs(`${name} is not valid: ${(error as Error).message.replace("error parsing regexp: ", "")}`);
    }
  };
  const literal = (text: string): string => text.replace(/[!-/:-@[-`{-~]/g, "\\$&");
  let pattern = "";
  let prefix = "";
  let isLiteral = true;
  for (const [part, escaped, negation, set] of (match ?? "").matchAll(GLOB_PART)) {
    if (part === "[") throw badArgs("the glob is not valid: [ has no ]; write \\[ for the character itself");
    if (set === undefined && part !== "*" && part !== "?") {
      pattern += literal(escaped ?? part);
      if (isLiteral) prefix += escaped ?? part;
      continue;
    }
    isLiteral = false;
    if (set === undefined) pattern += part === "*" ? ".*" : ".";
    else pattern += `[${negation && "^"}${set.replace(/\\(.)|[^-]/gsu, (all, one) => literal(one ?? all))}]`;
  }
  const glob = match === undefined ? undefined : compile(pattern, RE2JS.DOTALL, "the glob");
  const regex = grep === undefined ? undefined : compile(grep, RE2JS.MULTILINE, "the regular expression");
  const shown = grep === undefined || isStoredOnly ? undefined : await openShownTexts(requiredWords(grep));
  return {
    prefix: toBytes(prefix),
    needsValues: regex !== undefined,
    hasKey: (key) => !glob || glob.testExact(fromBytes(key)),
    hasText({ key, value }) {
      if (!regex || regex.test(fromBytes(key)) || regex.test(fromBytes(value))) return true;
      for (const text of shown?.of(value) ?? []) if (regex.test(text)) return true;
      return false;
    },
    note() {
      const count = shown?.encrypted ?? 0;
      const values = count === 1 ? "1 encrypted value was" : `${count} encrypted values were`;
      return count === 0 ? undefined : `${values} not searched; see --encryption-config.`;
    },
  };
}

export interface SearchOptions extends KeySpan {
  readonly filter: Filter;
  /** 0 or undefined is the latest. */
  readonly revision?: number | undefined;
  /** The caller needs no values. */
  readonly keysOnly?: boolean;
  /** Returns the value to search and to yield in place of the stored one, such as a decrypted one. */
  readonly readValue?: ((stored: StoredKey) => Uint8Array) | undefined;
}

export interface SearchPage {
  readonly revision: number;
  /** The keys of this page that match; often none. */
  readonly kvs: readonly StoredKey[];
  /** Number of keys that were tested for this page. */
  readonly searched: number;
  /** The `key` with which a later search can go on, at this revision; undefined on the last page. */
  readonly next: Uint8Array | undefined;
}

/** Searches a range at one revision. Yields after each page, so that the caller can stop; at least once. */
export async function* searchKeys(source: KeySource, options: SearchOptions): AsyncGenerator<SearchPage> {
  const { filter, key, revision = 0, keysOnly = false, readValue } = options;
  const span = overlap(options, keyAndEnd(filter.prefix, { prefix: true }));
  if (!span) {
    const read = await source.read({ key, rangeEnd: keyAfter(key), revision, limit: 1, keysOnly: true });
    yield { revision: read.revision, kvs: [], searched: 0, next: undefined };
    return;
  }
  for await (const page of scanPages(source, span, { revision, keysOnly: keysOnly && !filter.needsValues })) {
    const kvs = page.kvs
      .filter((stored) => filter.hasKey(stored.key))
      .map((stored) => (readValue ? { ...stored, value: readValue(stored) } : stored))
      .filter(filter.hasText);
    yield { ...page, kvs, searched: page.kvs.length };
  }
}
