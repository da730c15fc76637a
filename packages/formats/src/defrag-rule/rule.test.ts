import { expect, test } from "vitest";
import { parseRule } from "./index.ts";

const sizes = { size: 1_000_000_000, used: 600_000_000, free: 400_000_000, quota: 2_000_000_000 };

test.each([
  ["free > 381MiB", true],
  ["free > 382MiB", false],
  ["free>=400MB", true],
  ["free > 400MB", false],
  ["free > 39.5%", true],
  ["used <= 60%", true],
  ["used < 60%", false],
  ["size >= 50%", true],
  ["size > 50%", false],
  ["free > 1GB || free > 30% && used > 1", true],
  ["free > 30% && used > 1GB || size < 1kB", false],
])("parseRule(%j) is %s", (text, expected) => {
  expect(parseRule(text)(sizes)).toBe(expected);
});

test("a comparison with a percentage of the quota is false if the quota is unknown", () => {
  expect(["size > 1%", "size < 1%"].map((text) => parseRule(text)({ ...sizes, quota: Number.NaN }))).toEqual([
    false,
    false,
  ]);
});

test.each(["", "free", "free > 200M", "fre > 1", "free > 1 &&", "free > 1 & size > 1", "free == 1"])(
  "parseRule(%j) is refused",
  (text) => {
    expect(() => parseRule(text)).toThrow("is not a comparison");
  },
);
