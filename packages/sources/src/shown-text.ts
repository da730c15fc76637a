// The texts that the tools display for a value, in place of its bytes. A search must find what is on the screen.
import { textOf } from "@etcd-ts/cli";

/** Deeper levels of JSON are not indented further, which would take quadratic space. */
const INDENT_MAX = 40;

/** Changes only white space, so that numbers, escapes and the order of fields stay as they are stored. */
export function indented(json: string): string {
  let depth = 0;
  const newLine = (): string => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  return json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") depth++;
    if (token === "}" || token === "]") {
      depth--;
      return newLine() + token;
    }
    return ["{", "[", ","].includes(token) ? token + newLine() : token === ":" ? ": " : token.trim();
  });
}

/** Returns words that every match of a regular expression contains, in some case; none if that is not obvious. */
export function requiredWords(given: string): string[] {
  const pattern = given.replace(/^\(\?i\)/, "");
  if (/[|([{]|\\[^dswbDSWB\W]/.test(pattern)) return [];
  // YAML may quote, fold and escape a text, and write numbers in another way, but it keeps runs of letters.
  const words = pattern
    .replace(/\\./gs, " ")
    .replace(/.[?*]/gs, " ")
    .match(/[a-zA-Z]{3,}/g);
  return words ?? [];
}

export interface ShownTexts {
  /** Yields the YAML of a Kubernetes object, and the indented form and the YAML of JSON. */
  of(value: Uint8Array): Iterable<string>;
  /** Number of values that could not be searched. */
  readonly encrypted: number;
}

/** @param words a value without all of them yields nothing, because writing YAML takes a hundred times longer */
export async function openShownTexts(words: readonly string[]): Promise<ShownTexts> {
  const { jsonText, parseJson, readKubernetes } = await import("@etcd-ts/kubernetes");
  const { yamlText } = await import("@etcd-ts/kubernetes/yaml");
  const patterns = words.map((word) => new RegExp(word, "iu"));
  const mayMatch = (json: string): boolean => json.includes("\\") || patterns.every((word) => word.test(json));
  const texts = {
    encrypted: 0,
    *of(value: Uint8Array): Generator<string> {
      const text = /^\s*[{[]/.test(String.fromCharCode(...value.subarray(0, 16))) ? textOf(value) : undefined;
      if (text !== undefined && !mayMatch(text)) return;
      const object = readKubernetes(value);
      if (typeof object === "string") texts.encrypted++;
      try {
        const json = typeof object === "object" ? object : text === undefined ? undefined : parseJson(text);
        if (json === undefined) return;
        const compact = text ?? jsonText(json);
        if (!mayMatch(compact)) return;
        yield indented(compact);
        yield yamlText(json);
      } catch {
        // It only starts like JSON, and is displayed as it is stored.
      }
    },
  };
  return texts;
}
