import { afterEach, expect, it, vi } from "vitest";
import { parseTime, timeText } from "./time.ts";

afterEach(() => vi.unstubAllEnvs());

const NOW = Date.parse("2026-01-05T23:30:00Z");

function parseInBerlin(text: string): string {
  vi.stubEnv("TZ", "Europe/Berlin");
  return new Date(parseTime(text, NOW, "to-time")).toISOString();
}

it.each([
  ["2026-01-05 14:03", "2026-01-05T13:03:00.000Z"],
  ["2026-07-05 14:03:20.5", "2026-07-05T12:03:20.500Z"],
  ["2026-01-05T14:03:20.123456789Z", "2026-01-05T14:03:20.123Z"],
  ["2026-01-05 14:03 UTC", "2026-01-05T14:03:00.000Z"],
  ["2026-01-05 14:03:00.000 -05:30", "2026-01-05T19:33:00.000Z"],
  ["2026-01-05", "2026-01-04T23:00:00.000Z"],
  ["0:10", "2026-01-05T23:10:00.000Z"],
  ["Mon Jan  5 14:03:20 CET 2026", "2026-01-05T13:03:20.000Z"],
  ["Mon Jan  5 02:03:20 PM +0545 2026", "2026-01-05T08:18:20.000Z"],
  ["Mon 05 Jan 2026 12:03:20 AM UTC", "2026-01-05T00:03:20.000Z"],
  ["Mon, 05 Jan 2026 14:03:20 -0500", "2026-01-05T19:03:20.000Z"],
  ["Sun 2025-07-06 14:03:20 CEST", "2025-07-06T12:03:20.000Z"],
  ["Jan 05 14:03:20", "2026-01-05T13:03:20.000Z"],
  ["Dec 31 14:03:20.250000", "2025-12-31T13:03:20.250Z"],
  ["2026-01-05 14:03:20.5 +0100 CET m=+0.001", "2026-01-05T13:03:20.500Z"],
  ["2026/01/05 14:03:20", "2026-01-05T13:03:20.000Z"],
  ["@1767621800", "2026-01-05T14:03:20.000Z"],
  ["10m ago", "2026-01-05T23:20:00.000Z"],
  ["1h30m ago", "2026-01-05T22:00:00.000Z"],
  [" 2 Days ago ", "2026-01-03T23:30:00.000Z"],
])("parseTime() reads %j", (text, expected) => {
  expect(parseInBerlin(text)).toBe(expected);
});

it.each(["", "yesterday", "2026-02-30 10:00", "2026-01-05 25:00", "01/05/2026", "10 ago", "10x ago", "1767600000"])(
  "parseTime() refuses %j",
  (text) => expect(() => parseInBerlin(text)).toThrow("is not a time"),
);

it("parseTime() does not guess at a time around a change of the clocks", () => {
  expect(() => parseInBerlin("2026-10-25 02:30")).toThrow("occurs twice in Europe/Berlin, because the clocks change");
  expect(() => parseInBerlin("2026-03-29 02:30")).toThrow("does not occur");
});

it("parseTime() does not guess at a zone whose name has several meanings", () => {
  expect(() => parseInBerlin("Mon Jan  5 14:03:20 CST 2026")).toThrow("write an offset such as +01:00 for CST");
});

it("parseTime() takes a duration without `ago`, but no months", () => {
  expect(parseTime("2h", NOW, "since")).toBe(NOW - 7_200_000);
  expect(() => parseTime("2mo", NOW, "since")).toThrow("is not a time");
});

it("timeText() is read back exactly", () => {
  vi.stubEnv("TZ", "America/St_Johns");
  expect(timeText(NOW + 7)).toBe("2026-01-05 20:00:00.007 -03:30");
  expect(parseTime(timeText(NOW + 7), 0, "to-time")).toBe(NOW + 7);
});
