// Splits an input line of `txn` or `watch -i` into words.
import { unquoteInside } from "./quote.ts";

const BARE_WORD = /[^ \t\n\f\r]+/y;

/**
 * Returns the words of a line: in double quotes, in single quotes, or without spaces. A quote that is not closed is
 * ignored. Returns undefined if a double-quoted word has an invalid escape.
 */
export function splitWords(line: string): string[] | undefined {
  const words: string[] = [];
  /** The search for a closing double quote fails again for every quote before this offset. */
  let unclosedUntil = 0;
  for (let at = 0; at < line.length; at++) {
    if (line[at] === "'") {
      const end = line.indexOf("'", at + 1);
      if (end < 0) continue;
      words.push(line.slice(at + 1, end));
      at = end;
    } else if (line[at] === '"') {
      if (at < unclosedUntil) continue;
      const end = closingQuote(line, at);
      if (end >= line.length) {
        unclosedUntil = end;
        continue;
      }
      const word = unquoteInside(line.slice(at + 1, end));
      if (word === undefined) return undefined;
      words.push(word);
      at = end;
    } else {
      BARE_WORD.lastIndex = at;
      const [word] = BARE_WORD.exec(line) ?? [];
      if (word === undefined) continue;
      words.push(word);
      at += word.length;
    }
  }
  return words;
}

/** Returns the offset of the double quote that closes the one at `start`; at least the length if there is none. */
export function closingQuote(text: string, start: number): number {
  let at = start + 1;
  while (at < text.length && text[at] !== '"') at += text[at] === "\\" ? 2 : 1;
  return at;
}
