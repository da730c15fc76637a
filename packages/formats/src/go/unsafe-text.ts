// Characters that act on a terminal or split a line. The server escapes them in its audit log.

/** Control characters, Unicode's line ends and direction marks, and bytes that are not UTF-8 (see bytes.ts). */
export const UNSAFE_CHARACTERS = /[\p{Cc}\p{Cs}\p{Bidi_Control}\u2028\u2029]/gu;

/** Escapes the unsafe characters that JSON allows in strings. The result parses to the same value. */
export const terminalJson = (json: string): string =>
  json.replace(UNSAFE_CHARACTERS, (character) =>
    character < " " ? character : `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
