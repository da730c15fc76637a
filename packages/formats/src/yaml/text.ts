import { parseYaml, type YamlNode } from "./parse.ts";

export type TextYaml = null | string | readonly TextYaml[] | { readonly [name: string]: TextYaml };

function textOf({ value, source }: YamlNode): TextYaml {
  if (value instanceof Map) return Object.fromEntries([...value].map(([name, node]) => [name, textOf(node)]));
  if (Array.isArray(value)) return value.map(textOf);
  if (value === null || typeof value === "string") return value;
  return source ?? String(value);
}

/** Returns the first document, with each number and boolean as it is written, because it may be a name. @throws TextError */
export const parseYamlAsText = (text: string): TextYaml => textOf(parseYaml(text, () => {}));
