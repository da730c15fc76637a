import { expect, it } from "vitest";
import { longDuration, parseSpan } from "./durations.ts";

const parse = (text: string) => longDuration("max-age", "").parse(text, undefined);

it.each([
  ["1d", 86_400],
  ["1.5d30m", 131_400],
  ["2w", 1_209_600],
  ["5m", 300],
  ["90min", 5_400],
  ["2 days", 172_800],
])("a long duration of %s has %i seconds", (text, seconds) => {
  expect(parse(text)).toBe(BigInt(seconds) * 10n ** 9n);
});

it("an unknown unit is named as it was written", () => {
  expect(() => parse("1dy")).toThrow('unknown unit "dy" in duration "1dy"');
});

it("parseSpan() has plain spellings for minutes and months, and needs a unit", () => {
  const spans = ["6min", "6mo", "1y", "36h", "7", ""].map((text) => parseSpan(text));
  expect(spans).toEqual([360_000, 186 * 86_400_000, 366 * 86_400_000, 129_600_000, undefined, undefined]);
});
