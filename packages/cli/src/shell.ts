// Quotes words for commands that a user is meant to paste into a shell.
import { toBytes } from "@etcd-ts/formats/go/bytes";
import { terminalText, UNSAFE_CHARACTERS } from "./terminal-text.ts";

/** zsh expands a word that starts with `=`. */
const PLAIN = /^[\w@%+:,./-][\w@%+=:,./-]*$/;

/**
 * Returns one line, safe for a terminal, that a POSIX shell splits into these words. No argument can hold the byte 0,
 * and a word that starts with `-` may need a `--` before it: both are the caller's concern.
 */
export const shellCommand = (words: readonly string[]): string => words.map(shellWord).join(" ");

function shellWord(word: string): string {
  if (PLAIN.test(word)) return word;
  if (terminalText(word) === word) return `'${word.replaceAll("'", "'\\''")}'`;
  // dash lacks $'...', so printf makes the bytes. Only newlines at the end need $'...', because $(...) drops them.
  let end = word.length;
  while (word[end - 1] === "\n") end--;
  const format = word
    .slice(0, end)
    .replace(/^-|[%\\'!]/g, octal)
    .replace(UNSAFE_CHARACTERS, octal);
  const newlines = end === word.length ? "" : `$'${"\\n".repeat(word.length - end)}'`;
  return `"$(printf '${format}')"${newlines}`;
}

const octal = (character: string): string =>
  Array.from(toBytes(character), (byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
