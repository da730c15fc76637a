import { expect, it } from "vitest";
import { parseYamlAsText } from "./text.ts";

const TOO_MANY = "line 1: more than the limit of 10000 values, with aliases expanded";
const listOf = (item: string, count: number): string => `[${Array(count).fill(item).join()}]`;

it.each([
  ["a syntax error", "a: b\npassword: *secret", "line 2 is not valid YAML"],
  ["the limit on depth", "[".repeat(70) + "]".repeat(70), "line 1: nested deeper than the limit of 64 levels"],
  ["the limit on values", listOf("a", 30_000), TOO_MANY],
  ["the limit on the values of aliases", `[&a ${listOf("a", 200)}, ${listOf("*a", 100)}]`, TOO_MANY],
])("parseYamlAsText() names %s, and quotes nothing", (_, text, message) => {
  expect(() => parseYamlAsText(text)).toThrow(new Error(message));
});
