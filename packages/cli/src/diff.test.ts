import { expect, test } from "vitest";
import { diff } from "./diff.ts";

const lines = (before: string, after: string) => diff(Buffer.from(before), Buffer.from(after));

test("diff() lists removed and added lines of a text", () => {
  expect(lines("a\nb\nc\nd\n", "a\nc\nx\nd\n")).toEqual(["- b", "+ x"]);
  expect(lines("a\nb", "b\na")).toEqual(["- a", "+ a"]);
  expect(lines("", "new")).toEqual(["+ new"]);
  expect(lines("same", "same")).toEqual([]);
});

test("diff() compares JSON by field, with all digits of its numbers", () => {
  const before = '{"id": 12345678901234567890, "list": [{"a": 1}, 2], "text": "x", "none": {}}';
  const after = '{"text":"x","id":12345678901234567891,"list":[{"a":"1"},2],"none":{}}';
  expect(lines(before, after)).toEqual([
    "- id: 12345678901234567890",
    "- list[0].a: 1",
    "+ id: 12345678901234567891",
    '+ list[0].a: "1"',
  ]);
});

test("diff() falls back to a text diff if two JSON values differ only in formatting", () => {
  expect(lines('{"a":1}', '{"a": 1}')).toEqual(['- {"a":1}', '+ {"a": 1}']);
});

test("diff() does not compare binary values", () => {
  expect(diff(Uint8Array.of(255), Buffer.from("a"))).toBeUndefined();
  expect(lines("a\0", "b")).toBeUndefined();
});

test("diff() escapes the names of fields, and strings that look like its own marks", () => {
  const value = Buffer.from(JSON.stringify({ "a\x1b\nb": "\0\x1b" }));
  expect(diff(Buffer.alloc(0), value)).toEqual(['+ a\\x1b\\nb: "\\u0000\\u001b"']);
});

test.each([
  ["nested too deeply", `${"[".repeat(100_000)}${"]".repeat(100_000)}`],
  ["with too many long paths", JSON.stringify({ ["n".repeat(100_000)]: Array(100_000).fill(0) })],
  ["with an open string", `["${'\\"'.repeat(200_000)}`],
])("diff() compares JSON %s as text", (_, text) => {
  expect(diff(Buffer.alloc(0), Buffer.from(text))).toEqual([`+ ${text}`]);
});

test("diff() reports only the changed lines of a long text", () => {
  const middle = Array.from({ length: 2100 }, (_, i) => `line ${i}\n`).join("");
  expect(lines(`a\n${middle}b\n`, `c\n${middle}d\n`)).toEqual(["- a", "+ c", "- b", "+ d"]);
});
