import { expect, test } from "vitest";
import { clockRange, commonRange } from "./clock.ts";

test("clockRange() allows for the round-trip time and for the Date header's one-second resolution", () => {
  const sentMs = Date.parse("2026-01-02T03:04:05Z");
  expect(clockRange({ sentMs, receivedMs: sentMs + 40, date: "Fri, 02 Jan 2026 03:04:07 GMT" })).toEqual({
    fromMs: 1_960,
    toMs: 3_000,
  });
  expect(clockRange({ sentMs, receivedMs: sentMs, date: "now" })).toBeUndefined();
});

test("commonRange() intersects two measurements, or returns the later one if they do not overlap", () => {
  expect(commonRange({ fromMs: 0, toMs: 10 }, { fromMs: 5, toMs: 15 })).toEqual({ fromMs: 5, toMs: 10 });
  expect(commonRange({ fromMs: 0, toMs: 10 }, { fromMs: 20, toMs: 30 })).toEqual({ fromMs: 20, toMs: 30 });
  expect(commonRange({ fromMs: 0, toMs: 10 }, undefined)).toEqual({ fromMs: 0, toMs: 10 });
});
