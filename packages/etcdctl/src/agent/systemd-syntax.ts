// systemd's rules for environment files and command lines (systemd.exec and systemd.service in its manual).

const ASSIGNMENT = /^[ \t]*([A-Za-z_]\w*)[ \t]*=((?:[ \t]*(?:'[^']*'|"(?:[^"\\]|\\.)*"))*)((?:[^\\\n]|\\.)*)/gms;
const QUOTED = /'([^']*)'|"((?:[^"\\]|\\.)*)"/gs;
const WORD = /(?:'[^']*'|"(?:[^"\\]|\\.)*"|\\.|[^\s\\])+/gs;

const withoutContinuation = (_: string, character: string): string => (character === "\n" ? "" : character);

/** Unlike a shell, systemd expands nothing here, ignores lines with `export`, and takes a `#` after a value for text. */
export function parseEnvironmentFile(text: string): [name: string, value: string][] {
  return [...text.replace(/\r\n?/g, "\n").matchAll(ASSIGNMENT)].map(([, name = "", quoted = "", bare = ""]) => {
    const parts = [...quoted.matchAll(QUOTED)].map(
      ([, single, double = ""]) => single ?? double.replace(/\\(["\\`$\n])/g, withoutContinuation),
    );
    return [name, parts.join("") + bare.trim().replace(/\\(.)/gs, withoutContinuation)];
  });
}

/** Splits at blanks, and removes quotes and escapes. */
export const splitWords = (text: string): string[] =>
  (text.match(WORD) ?? []).map((word) =>
    word.replace(
      /'([^']*)'|"((?:[^"\\]|\\.)*)"|\\(.)/gs,
      (_, single?: string, double?: string, escaped = "") => single ?? double?.replace(/\\(.)/gs, "$1") ?? escaped,
    ),
  );

/**
 * Returns the program and its arguments.
 * @param execStart as `systemctl show` prints it, which is without the quotes around a word with blanks
 */
export function commandOf(execStart: string, variable: (name: string) => string): string[] {
  const [, program = "", line = ""] = /(?:path=(.*?) ; )?argv\[\]=(.*?) ; (?:ignore_errors=|\})/s.exec(execStart) ?? [];
  const words = line.split(" ").flatMap((word) => {
    if (/^\$\w+$/.test(word)) return splitWords(variable(word.slice(1)));
    return word.replace(/\$\$|\$\{(\w+)\}/g, (_, name?: string) => (name === undefined ? "$" : variable(name)));
  });
  return program === "" ? words : [program, ...words.slice(1)];
}
