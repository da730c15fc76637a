// Decides which values the page hides until the user reveals them.
import { isSecret, jsonText, readKubernetes } from "@etcd-ts/kubernetes";
import { latin1 } from "./names.ts";

// These three are matched against the result of `wordsOf`.
const PASSWORD = /pass(?:w(?:or)?d|phrase)|\b(?:pass|pwd)\b|[a-z] pw\b|\b(?:require|db|root)(?:pass|pwd)\b/;
const SECRET = /(?:secret|token|credential|(?:api|private|access) ?key|secret ?key(?: base)?)s?\b/;
/** A field such as `secretName` or `token_ttl` only says something about a secret. */
const SECRET_AT_END = new RegExp(`${SECRET.source} ?$`);

/** A private key in PEM or PGP, or the manifest of a Secret in YAML. */
const SENSITIVE_TEXT = /-----BEGIN [A-Z\d ]*PRIVATE KEY(?: BLOCK)?-----|^kind: ["']?Secret["']?\s*$/m;
/** `scheme://user:password@`, but not `scheme://host:port/a@b`; and `user:password@tcp(` of MySQL. */
const URL_PASSWORD = /:\\?\/\\?\/[^\s/:"[]{0,256}:(?!\d+\\?[/,])[^\s"@]{1,1024}@|:[^\s":@]{1,256}@(?:tcp|unix)\(/;
/** A token in place of the user, as in `https://TOKEN@host`. For SSH, that is a name, and for an image, a digest follows. */
const URL_TOKEN = /(?<!ssh):\\?\/\\?\/[^\s/"@]{1,1024}@(?!sha256:)/;
/** A password that begins like a port. Only in a web address is the rest likely to be a path. */
const URL_DIGITS = /(?:(?<!https?):\/\/[^\s/:"]{0,256}:\d+|:\/\/[^\s/:"]{0,256}:\d{6,})[/,][^\s"@]{0,1024}@(?!sha256:)/;
const AUTHORIZATION = /\bbearer[ \t]+[\w~+/.-]|\bauthorization\W{1,16}(?:basic|token)[ \t]+\w/i;
/** A word for a password in any syntax. The short ones must end a word, or they would occur in any base64. */
const PASSWORD_WORD = new RegExp(
  [
    /pass(?:w(?:or)?d|phrase|code)|masterauth|identified\s+by\b/,
    /(?<!by|com|sur|proxy_)pass(?![a-z]|[ _-]thr)/,
    /(?:pwd|(?:root|bind|[_-])pw)(?![a-z\d])/,
  ]
    .map(({ source }) => source)
    .join("|"),
  "i",
);
/** A name, a path or an image. */
const PLAIN_NAME = /^[\w./][\w./:@-]*$/;
/** A variable, with the flag that takes it, as in `--requirepass $(REDIS_PASSWORD)`. */
const REFERENCE = /(?:(?<!\S)-[\w.-]{1,128}[ =]["']?)?\$(?:\(\w+\)|\{\w+\}|[A-Z_][A-Z\d_]*\b)/g;
/** A name and what follows it in JSON, YAML or a query string. JSON inside a string has backslashes before its quotes. */
const FIELD = /(?<![\w.-])([\w.-]{1,128})\\{0,7}["']?\s{0,64}[:=](?=(.{0,128}))/gs;
/** A variable in a list, as in the `env` of a container. */
const VARIABLE = /\bname[\\"']{0,8}:[\s\\"']{1,64}([\w.-]{1,128})[\s\\"',]{1,128}value[\\"']{0,8}:(?=(.{0,128}))/gs;
/** An element of XML that holds text. */
const ELEMENT = /<([\w.-]{1,128})>\s*([^\s<][^<]*)<\/\1>/g;
/** `&name=` is the next field of a query string, but `&name` alone is an anchor of YAML, which a value follows. */
const NO_VALUE =
  /^\s*(?:$|[,}]|&[\w.-]+=|(?:\\*["']){2}\s*(?:[,}\n]|$)|\{\s*\}|\[\s*\]|(?:null|true|false)\s*(?:[,}\n]|$))/;
const NESTED_VALUE = /^\s*[{[]|^[ \t]*\r?\n/;

/** Returns `db pass` for `DB_PASS`, `dbPass` and `db/pass2`. */
const wordsOf = (name: string): string =>
  name
    .replace(/([a-z])([A-Z])/g, "$1 $2")
    .toLowerCase()
    .replace(/[^a-z]+/g, " ");

function hasSensitiveField(text: string, pattern: RegExp): boolean {
  for (const [, name = "", value = ""] of text.matchAll(pattern)) {
    const words = wordsOf(name);
    const isNamed = PASSWORD.test(words) || (SECRET_AT_END.test(words) && !NESTED_VALUE.test(value));
    if (isNamed && !NO_VALUE.test(value)) return true;
  }
  return false;
}

const holdsSecret = (text: string): boolean =>
  [SENSITIVE_TEXT, URL_PASSWORD, URL_TOKEN, URL_DIGITS, AUTHORIZATION].some((pattern) => pattern.test(text)) ||
  [FIELD, VARIABLE, ELEMENT].some((pattern) => hasSensitiveField(text, pattern));

/** Returns the manifest in a text, such as the annotation of `kubectl apply`. */
const manifestIn = (text: string) => (text.startsWith("{") ? readKubernetes(Buffer.from(text)) : undefined);

/**
 * Looks for a word for a password in the commands and files of a Kubernetes object. Names and variables do not count,
 * because an ordinary pod uses them to refer to a Secret.
 */
function mentionsPassword(object: object): boolean {
  const pending: unknown[] = [object];
  while (pending.length > 0) {
    const item = pending.pop();
    if (Array.isArray(item) && item.every((each) => typeof each === "string")) pending.push(item.join(" "));
    else if (typeof item === "object" && item !== null) for (const each of Object.values(item)) pending.push(each);
    if (typeof item !== "string" || PLAIN_NAME.test(item) || !PASSWORD_WORD.test(item)) continue;

    const manifest = manifestIn(item);
    if (typeof manifest === "object") pending.push(manifest);
    else if (PASSWORD_WORD.test(item.replace(REFERENCE, " "))) return true;
  }
  return false;
}

export const isKubernetesSecret = (value: Uint8Array): boolean =>
  Buffer.from(value.buffer, value.byteOffset, value.length).includes("Secret") && isSecret(readKubernetes(value));

/** A Kubernetes object is judged by its content alone, whatever its name. @param value decrypted */
export function isSensitive(key: Uint8Array, value: Uint8Array): boolean {
  if (value.length === 0) return false;
  const object = readKubernetes(value);
  if (typeof object === "object") return isSecret(object) || holdsSecret(jsonText(object)) || mentionsPassword(object);

  const words = wordsOf(latin1(key));
  const text = latin1(value);
  const isNamed = PASSWORD.test(words) || SECRET.test(words) || PASSWORD_WORD.test(text);
  return (object === undefined && isNamed) || holdsSecret(text);
}
