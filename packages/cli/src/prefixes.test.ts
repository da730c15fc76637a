import { expect, test } from "vitest";
import { PrefixSums, prefixCell } from "./prefixes.ts";

const bytes = (text: string) => Buffer.from(text);

/** Returns `prefix sum` lines for keys of weight 1 each. */
function sumsOf(keys: readonly string[], options: { top?: number; depth?: number; separator?: string } = {}) {
  const { top = 100, depth = Number.POSITIVE_INFINITY, separator = "/" } = options;
  const sums = new PrefixSums(1, { separator: bytes(separator), top, depth });
  for (const key of keys.toSorted()) sums.add(bytes(key), 1);
  return sums.finish().map((each) => `${prefixCell(each)} ${each.sums[0]}`);
}

test("PrefixSums lists prefixes as a tree, the heaviest first", () => {
  expect(sumsOf(["/a/x/1", "/a/x/2", "/a/y/1", "/b/1", "/b/2", "/b/3", "/b/4", "c"])).toEqual([
    "(all keys) 8",
    "  /b/ 4",
    "  /a/ 3",
    "    /a/x/ 2",
    "    /a/y/ 1",
  ]);
});

test("PrefixSums omits a prefix if a longer one has the same keys", () => {
  expect(sumsOf(["/a/b/c/1", "/a/b/c/2", "/d"])).toEqual(["(all keys) 3", "  /a/b/c/ 2"]);
});

test("PrefixSums returns only the heaviest prefixes, however many there are", () => {
  const keys = Array.from({ length: 5_000 }, (_, i) => `/users/${i}/name`);
  const large = Array.from({ length: 20 }, (_, i) => `/users/2500/${i}`);
  expect(sumsOf([...keys, ...large, "/z/1"], { top: 3 })).toEqual([
    "(all keys) 5021",
    "  /users/ 5020",
    "    /users/2500/ 21",
  ]);
});

test("PrefixSums respects depth and separator", () => {
  expect(sumsOf(["a:b:1", "a:c:1", "d:1"], { separator: ":", depth: 1 })).toEqual(["(all keys) 3", "  a: 2", "  d: 1"]);
});

test("PrefixSums handles keys with hundreds of thousands of separators", () => {
  const deep = "/a".repeat(300_000);
  expect(sumsOf([`${deep}/x/1`, `${deep}/y/1`, "/b"]).map((line) => line.replace(deep, "DEEP"))).toEqual([
    "(all keys) 3",
    "  DEEP/ 2",
    "    DEEP/x/ 1",
    "    DEEP/y/ 1",
  ]);
});

test("PrefixSums counts the keys of each prefix at which keys branch or end", () => {
  const keys = Array.from({ length: 400 }, (_, i) => ((i * 7919) % 2187).toString(3).replaceAll("0", "/"));
  const prefixes = new Set(keys.flatMap((key) => [...key.matchAll(/(?<=.)\//g)].map((m) => key.slice(0, m.index + 1))));
  const count = (prefix: string) => keys.filter((key) => key.startsWith(prefix)).length;
  const expected = [...prefixes]
    .filter((p) => ![...prefixes].some((q) => q !== p && q.startsWith(p) && count(q) === count(p)))
    .map((prefix) => `${prefix} ${count(prefix)}`);
  const listed = sumsOf(keys, { top: 10_000 }).slice(1);
  expect(listed.map((line) => line.trim()).sort()).toEqual(expected.sort());
});
