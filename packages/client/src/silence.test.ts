import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { onSilence } from "./silence.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test.each([
  ["data arrives", (ms: number) => 20 * ms, 0],
  ["the caller is not waiting", () => undefined, 0],
  ["only pings arrive", (ms: number) => ms, 1],
  ["the data stops", (ms: number) => 20 * Math.min(ms, 8_000), 1],
  ["the data has stopped for less than the timeout", (ms: number) => 20 * Math.min(ms, 9_500), 0],
])("onSilence() expires only after a second without data: %s", (_, bytesAt, calls) => {
  const [startMs, expire] = [Date.now(), vi.fn()];
  const timer = onSilence(1_000, () => bytesAt(Date.now() - startMs), expire);
  vi.advanceTimersByTime(10_000);
  clearInterval(timer);
  expect(expire).toHaveBeenCalledTimes(calls);
});
