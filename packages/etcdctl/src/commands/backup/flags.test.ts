import { expect, it } from "vitest";
import { longDuration } from "./flags.ts";

const parse = (text: string) => longDuration("max-age", "").parse(text, undefined);

it.each([
  ["1d", 86_400],
  ["1.5d30m", 131_400],
  ["2w", 1_209_600],
  ["5m", 300],
])("a long duration of %s has %i seconds", (text, seconds) => {
  expect(parse(text)).toBe(BigInt(seconds) * 10n ** 9n);
});

it("an unknown unit is named as it was written", () => {
  expect(() => parse("1day")).toThrow('unknown unit "day" in duration "1day"');
});
