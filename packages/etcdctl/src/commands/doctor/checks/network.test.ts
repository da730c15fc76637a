import { expect, test } from "vitest";
import { examined, histogram, type MemberChanges } from "../../../testing/examination.ts";
import { checkNetwork, ROUND_TRIP, uncheckedLinks } from "./network.ts";

const started = (secondsAgo: number): string => `process_start_time_seconds ${examined().nowMs / 1000 - secondsAgo}`;
const trips = (seconds: readonly number[]): readonly string[] => histogram(ROUND_TRIP, seconds, 'To="2"');

/** Judges the link from a to b. */
function verdict(a: MemberChanges, b: MemberChanges = {}): string {
  const examination = examined({ a, b });
  return [
    ...checkNetwork(examination).map(({ severity }) => severity),
    ...uncheckedLinks(examination).map(() => "unchecked"),
  ].join();
}

test("checkNetwork() does not judge a slow round trip just after the start of either member", () => {
  expect(verdict({ metrics: [[], [...trips([8.7]), started(20)]] })).toBe("unchecked");
  expect(verdict({ metrics: [[], trips([8.7])] }, { metrics: [[], [started(20)]] })).toBe("unchecked");
  expect(verdict({ metrics: [[], [...trips([0.001]), started(20)]] })).toBe("");
});

test("checkNetwork() reports a slow link after three minutes, or at once if the reads confirm it", () => {
  expect(verdict({ metrics: [[], [...trips([0.4]), started(200)]] })).toBe("problem");
  expect(verdict({ metrics: [[], [...trips([0.4]), started(20)]] }, { calls: [{ statusMs: 1, readMs: 400 }] })).toBe(
    "problem",
  );
});

test.each([
  [0.001, ""],
  [0.4, "notice"],
])("checkNetwork() judges an average since the start by its later values of %d s", (later, expected) => {
  const page = [...trips([8.7, 3, 1, ...Array.from({ length: 17 }, () => later)]), started(600)];
  expect(verdict({ metrics: [page, page] })).toBe(expected);
});
