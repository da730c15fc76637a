import { expect, test } from "vitest";
import { findWords } from "./check-words.mjs";

test("findWords() reports the private idiom with its line, and leaves other words alone", () => {
  expect(findWords("// Outsiders use its index.\n// This room knows no clock.\n")).toEqual([
    '2: "This room": write module, index.ts or API',
  ]);
  expect(findWords("a slow request is told of with its steps")).toHaveLength(1);
  expect(findWords("there is room for 10 entries; the chatroom; hasRoomFor(1)")).toEqual([]);
});
