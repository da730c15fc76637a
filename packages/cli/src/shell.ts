// Quotes words for commands that a user is meant to paste into a shell.
import { toBytes } from "@etcd-ts/formats/go/bytes";
import { terminalText, UNSAFE_CHARACTERS } from "./terminal-text.ts";

/** zsh expands a word that starts with `=`. */
const PLAIN = /^[\w@%+:,./-][\w@%+=:,./-]*$/;
/** The start of `--name=value`, which needs no quotes. */
const FLAG_NAME = /^--[\w-]+=/;
/** PowerShell splits a word at a comma, and expands one that starts with `@`. */
const PLAIN_ON_WINDOWS = /^[\w+:./-][\w@+=:./-]*$/;
/** What PowerShell interprets between double quotes. It keeps the `$` of a share such as `\\host\c$\data`. */
const ACTIVE_IN_POWERSHELL = /["`\u201c-\u201e]|\$(?![\\/]|$)/;

/** Returns whether the user's shell is cmd or PowerShell. Git Bash, which is a POSIX shell, sets MSYSTEM. */
const hasWindowsShell = (): boolean => process.platform === "win32" && !process.env["MSYSTEM"];

/**
 * Returns one line, safe for a terminal, that the user's shell splits into these words. No argument can hold the byte 0,
 * and a word that starts with `-` may need a `--` before it: both are the caller's concern.
 */
export const shellCommand = (words: readonly string[]): string =>
  words.map((word) => (hasWindowsShell() ? windowsWord(word) : shellWord(word))).join(" ");

/**
 * Like {@link shellCommand}, but a POSIX shell gets newlines and tabs as they are, between plain quotes. The result may
 * span lines, so it must not be escaped, indented or put into a comment.
 */
export const typedCommand = (words: readonly string[]): string =>
  hasWindowsShell() ? shellCommand(words) : words.map((word) => shellWord(word, true)).join(" ");

/** Sets environment variables for one result of {@link shellCommand} alone. An empty value clears a variable. */
export function withVariables(variables: Readonly<Record<string, string>>, command: string): string {
  const entries = Object.entries(variables);
  if (entries.length === 0 || !hasWindowsShell())
    return entries.map(([name, value]) => `${name}=${value && shellWord(value)} `).join("") + command;

  // The two shells have no syntax in common for this, but both can start cmd. A space before `&&` would join the value.
  const settings = entries.map(([name, value]) => `set ${name}=${terminalText(value).replace(/[&|<>^]/g, "^$&")}&& `);
  // PowerShell ends the line at an inner quote, so those that cmd does not need are left out.
  return `cmd /c "${settings.join("")}${command.replace(/"([\w@+=:,./\\-]*\w)"/g, "$1")}"`;
}

/** Returns a quoted file name with the time. A POSIX shell fills that in, so even a repeated command gets a new name. */
export const datedNameWord = (stem: string, ending: string): string =>
  `"${stem}-${hasWindowsShell() ? Math.floor(Date.now() / 1000) : "$(date +%s)"}${ending}"`;

/** Returns the command that renames a file. */
export const moveCommand = ({ from, to }: Readonly<Record<"from" | "to", string>>): string =>
  shellCommand([hasWindowsShell() ? "move" : "mv", from, to]);

/** Uses the double quotes that cmd and PowerShell read alike. A word for which there are none is quoted for PowerShell. */
function windowsWord(word: string): string {
  if (PLAIN_ON_WINDOWS.test(word)) return word;
  if (terminalText(word) !== word) {
    const byCode = (character: string): string => `$([char]${character.charCodeAt(0)})`;
    return `"${word.replace(/["`$\u201c-\u201e]/g, "`$&").replace(UNSAFE_CHARACTERS, byCode)}"`;
  }
  if (ACTIVE_IN_POWERSHELL.test(word)) return `'${word.replace(/['\u2018-\u201b]/g, "$&$&")}'`;

  // A program takes a backslash before a quote for an escape.
  return `"${word.replace(/\\+$/, "$&$&")}"`;
}

function shellWord(word: string, keepsLayout = false): string {
  if (PLAIN.test(word)) return word;
  const name = FLAG_NAME.exec(word)?.[0] ?? "";
  const value = word.slice(name.length);
  const checked = keepsLayout ? value.replace(/[\n\t]/g, "") : value;
  return name + (terminalText(checked) === checked ? `'${value.replaceAll("'", "'\\''")}'` : escapedWord(value));
}

function escapedWord(word: string): string {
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
