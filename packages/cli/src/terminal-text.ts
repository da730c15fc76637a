// Makes text from users safe to print: no character of the result moves the cursor, starts an escape sequence or
// changes the direction of the text around it.
import { fromBytes } from "@etcd-ts/formats/go/bytes";
import { escapeRune } from "@etcd-ts/formats/go/quote";
import { UNSAFE_CHARACTERS } from "@etcd-ts/formats/go/unsafe-text";

export { terminalJson, UNSAFE_CHARACTERS } from "@etcd-ts/formats/go/unsafe-text";

export interface TerminalTextOptions {
  /** Keeps tabs and line ends (LF and CRLF), for text that may span lines. */
  readonly keepsLines?: boolean;
}

/**
 * Replaces unsafe characters with Go's escapes, such as `\n` and `\x1b`. Keeps quotes and backslashes, so a second
 * call changes nothing.
 */
export function terminalText(value: string | Uint8Array, { keepsLines = false }: TerminalTextOptions = {}): string {
  const text = typeof value === "string" ? value : fromBytes(value);
  return text.replace(UNSAFE_CHARACTERS, (character: string, at: number) => {
    const isLayout = character === "\n" || character === "\t" || (character === "\r" && text[at + 1] === "\n");
    return keepsLines && isLayout ? character : escapeRune(character, '"');
  });
}
