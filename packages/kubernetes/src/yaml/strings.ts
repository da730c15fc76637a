// Writes strings so that kubectl's parser (go-yaml, YAML 1.1) reads the same strings back. The library writes for YAML
// 1.2, and leaves some characters, numbers and blocks in a form that go-yaml refuses or reads as something else.
import type { ScalarTag, Tags } from "yaml";
import { terminalJson } from "@etcd-ts/cli";

/** Characters that YAML 1.1 forbids or takes for line breaks, and those that mislead on a terminal. */
const NEEDS_ESCAPE = /(?![\t\n])[\p{Cc}\p{Cs}\p{Bidi_Control}\u2028\u2029\ufeff\ufffe\uffff]/u;

/** Numbers of go-yaml, which first removes all underscores, and accepts upper case prefixes. */
const NUMBER = /^[-+]?(?:0x[\da-f]+|0b[-+]?[01]+|0o[-+]?[0-7]+|(?:\d+(?:\.\d*)?|\.\d+)(?:e[-+]?\d+)?)$/i;

/** The merge key, the value key, dates, markers of documents, and tabs, which some readers refuse in plain text. */
const SPECIAL_LINE = /^(?:<<|=)$|^\d{4}-\d\d?-\d\d?(?:[Tt ]|$)|^(?:---|\.\.\.)|\t/;

/** Readers derive the indentation of a block from its first line that is not empty. */
const AMBIGUOUS_BLOCK = /^\n*(?:[ \t]|$)/;

function needsDoubleQuotes(text: string, isKey: boolean): boolean {
  if (NEEDS_ESCAPE.test(text)) return true;
  if (text.includes("\n")) return isKey || AMBIGUOUS_BLOCK.test(text) || /\n[ \t]+$/.test(text);
  return SPECIAL_LINE.test(text) || (/^[-+.\d]/.test(text) && NUMBER.test(text.replaceAll("_", "")));
}

/** Every JSON string is a string of YAML, except that half of a surrogate pair is no character there. */
const doubleQuoted = (text: string): string =>
  terminalJson(JSON.stringify(text.replace(/\p{Cs}/gu, "\ufffd"))).replace(
    /[\ufeff\ufffe\uffff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16)}`,
  );

/** Replaces the tag of strings with one that quotes what go-yaml would misread, and leaves the rest to the library. */
export function withSafeStrings(tags: Tags): Tags {
  return tags.map((tag) => {
    if (typeof tag === "string" || tag.tag !== "tag:yaml.org,2002:str" || tag.collection) return tag;
    const stringify: ScalarTag["stringify"] = (item, context, ...callbacks) => {
      const text = String(item.value);
      if (needsDoubleQuotes(text, context.implicitKey === true)) return doubleQuoted(text);
      // YAML 1.1 needs an indentation even for a block that is the whole document.
      return tag.stringify?.(item, { ...context, forceBlockIndent: true }, ...callbacks) ?? doubleQuoted(text);
    };
    return { ...tag, stringify };
  });
}
