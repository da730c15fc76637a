import { expect, test } from "vitest";
import { withoutAdditions } from "./draft.ts";

test.each([
  ["a", "b\n", "b"],
  ["a", "b\n\n", "b\n"],
  ["a\n", "b\n", "b\n"],
  ["a\n", "b", "b"],
  ["a\nb", "\ufeffa\r\nä\r\n", "a\nä"],
  ["\ufeffa\r\nb", "\ufeffa\r\nc\r\n", "\ufeffa\r\nc"],
  ["", "b\n", "b"],
  ["", "a\nb\n", "a\nb\n"],
])("withoutAdditions() reads %j, saved as %j, as %j", (before, saved, expected) => {
  expect(withoutAdditions(Buffer.from(saved), Buffer.from(before))).toEqual(Buffer.from(expected));
});
