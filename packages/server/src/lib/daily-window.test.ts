import { expect, test } from "vitest";
import { parseDailyWindow } from "./daily-window.ts";

test.each([
  ["02:00-04:00", "2026-01-05T02:00Z", true],
  ["02:00-04:00", "2026-01-05T04:00Z", false],
  ["2:00 - 24:00 UTC", "2026-01-05T23:59Z", true],
  ["22:00-04:00 Europe/Berlin", "2026-01-05T20:59Z", false],
  ["22:00-04:00 Europe/Berlin", "2026-01-05T23:00Z", true],
  ["22:00-04:00 Europe/Berlin", "2026-07-05T02:00Z", false],
  ["00:00-00:30 Asia/Kolkata", "2026-07-05T18:45Z", true],
  // The clocks skip from 02:00 to 03:00.
  ["02:00-02:30 Europe/Berlin", "2026-03-29T01:15Z", true],
  ["02:00-02:30 Europe/Berlin", "2026-03-29T01:30Z", false],
  ["02:00-02:30 Europe/Berlin", "2026-03-30T01:15Z", false],
  // They repeat the hour from 02:00.
  ["02:00-02:30 Europe/Berlin", "2026-10-25T01:15Z", true],
  ["03:00-04:00 Europe/Berlin", "2026-10-25T01:15Z", false],
])("the window %s at %s is open: %s", (text, time, isOpen) => {
  expect(parseDailyWindow(text)(Date.parse(time))).toBe(isOpen);
});

test.each(["", "02:00", "25:00-03:00", "02:60-03:00", "02:00-02:00", "02:00-03:00 Mars/Olympus"])(
  "the window %j is refused",
  (text) => {
    expect(() => parseDailyWindow(text)).toThrow(/is not a (daily window|time zone) such as/);
  },
);
