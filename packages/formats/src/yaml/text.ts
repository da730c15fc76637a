import { TextError } from "@etcd-ts/client/text";
import { parseYaml, YamlLimitError, type YamlNode } from "./parse.ts";

export type TextYaml = null | string | readonly TextYaml[] | { readonly [name: string]: TextYaml };

function textOf({ value, source }: YamlNode): TextYaml {
  if (value instanceof Map) return Object.fromEntries([...value].map(([name, node]) => [name, textOf(node)]));
  if (Array.isArray(value)) return value.map(textOf);
  if (value === null || typeof value === "string") return value;
  return source ?? String(value);
}

/**
 * Returns the first document, with each number and boolean as it is written, because it may be a name.
 * @throws Error that names the line and any limit, but quotes nothing, because the text may have passwords
 */
export function parseYamlAsText(text: string): TextYaml {
  try {
    return textOf(parseYaml(text, () => {}));
  } catch (error) {
    if (!(error instanceof TextError)) throw error;
    throw new Error(error instanceof YamlLimitError ? error.message : `line ${error.line} is not valid YAML`);
  }
}
