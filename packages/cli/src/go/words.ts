// Splits an input line of `txn` or `watch -i` into words.
import { unquoteInside } from "./quote.ts";

/** Matches a word in double quotes, a word in single quotes, or a word without quotes and spaces. */
const WORD = /"(?:[^"\\]|\\.)*"|'[^']*'|[^'" \t\n\f\r][^ \t\n\f\r]*[^'" \t\n\f\r]?/g;

/** Returns the words of a line; undefined if a double-quoted word has an invalid escape. */
export function splitWords(line: string): string[] | undefined {
  const words = Array.from(line.matchAll(WORD), ([word]) => {
    if (word.startsWith('"')) return unquoteInside(word.slice(1, -1));
    return word.startsWith("'") ? word.slice(1, -1) : word;
  });
  return words.every((word) => word !== undefined) ? words : undefined;
}
