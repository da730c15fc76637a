// Decides what is a secret, and keeps it out of logs, debug output and printed commands.

const HIDDEN = "***";

/** Matches parts of words, because misspelled variables, and those of other programs, are logged as unknown. */
const SECRET_NAME = /pas+w|pas+ord|passphrase|\bpass\b|\bpwd?\b|secret|token|credential|access-key/;
/** These name a file, a cluster or a kind of token, or take no value. */
const PUBLIC_NAME = /(?:-file|-ttl|cluster-token|discovery-token|(?:no|empty)-password|^(?:etcd-)?auth-token)$/;
/** Their values have the form NAME[:PASSWORD]. */
const LOGIN_NAME = /\buser(?:name)?$/;
const PRIVATE_KEY = /AGE-SECRET-KEY-|PRIVATE KEY-----/;
const URL_PASSWORD = /(:\/\/[^\s/:]*:)[^\s/]+@/g;
const PROXY_PASSWORD = /^((?:\w+:\/\/)?[^:]*:).+@/s;

type Kind = "secret" | "login" | "proxy" | "other";

function kindOf(name: string): Kind {
  const words = name.toLowerCase().replaceAll("_", "-");
  if (SECRET_NAME.test(words) && !PUBLIC_NAME.test(words)) return "secret";
  if (LOGIN_NAME.test(words)) return "login";
  return words.endsWith("proxy") ? "proxy" : "other";
}

/**
 * Returns a value as it may be shown. An empty one stays empty, because that is a mistake worth seeing.
 * @param name of a variable, or of a flag without its dashes
 */
export function hideSecret(name: string, value: string): string {
  const kind = kindOf(name);
  if (value === "") return value;
  if (kind === "secret" || PRIVATE_KEY.test(value)) return HIDDEN;
  if (kind === "login") return value.replace(/:.+/s, `:${HIDDEN}`);
  return value.replace(kind === "proxy" ? PROXY_PASSWORD : URL_PASSWORD, `$1${HIDDEN}@`);
}

interface Argument {
  /** The flag that the value belongs to; empty for an operand. */
  readonly name: string;
  readonly value: string;
  /** Returns the argument's words with another value. */
  spell(value: string): string[];
}

function* argumentsOf(words: readonly string[]): Generator<Argument> {
  for (let at = 0; at < words.length; at++) {
    const word = words[at] ?? "";
    const [, dashes, name = "", inline] = /^(-+)([\w-]+)(?:=(.*))?$/s.exec(word) ?? [];
    if (inline !== undefined) {
      yield { name, value: inline, spell: (value) => [`${dashes}${name}=${value}`] };
    } else if (kindOf(name) !== "other" && at + 1 < words.length) {
      yield { name, value: words[++at] ?? "", spell: (value) => [word, value] };
    } else {
      // The operand of `user add` is a login too.
      const isNewUser =
        words[at - 1] !== "--endpoints" && ["user", "add"].every((each) => words.slice(0, at).includes(each));
      yield { name: isNewUser ? "user" : "", value: word, spell: (value) => [value] };
    }
  }
}

/** Returns a command line for a log. */
export function hideSecretArguments(words: readonly string[]): string[] {
  return [...argumentsOf(words)].flatMap(({ name, value, spell }) => spell(hideSecret(name, value)));
}

/** Returns a command line for pasting. It lacks passwords and tokens, and the command asks for a missing password. */
export function withoutPasswords(words: readonly string[]): string[] {
  // The words after `--` may be another program's, which would not ask.
  const end = words.includes("--") ? words.indexOf("--") : words.length;
  const own = [...argumentsOf(words.slice(0, end))].flatMap(({ name, value, spell }) => {
    const kind = kindOf(name);
    if (kind === "secret") return [];
    if (kind === "login") return spell(value.replace(/:.*/s, ""));
    // An operand may be the value of a `put`, which must be stored as it is.
    return spell(name === "" ? value : hideSecret(name, value));
  });
  return [...own, ...hideSecretArguments(words.slice(end))];
}
