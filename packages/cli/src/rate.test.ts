import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { Rate } from "./rate.ts";

vi.mock("node:timers/promises", () => ({ setTimeout: vi.fn() }));

test("Rate waits as long as the earlier keys take, and never without a limit", async () => {
  const clock = vi.spyOn(performance, "now").mockReturnValue(1_000);
  onTestFinished(() => clock.mockRestore());
  for (const rate of [new Rate(0), new Rate(50)]) {
    for (const keys of [5, 10, 1]) await rate.wait(keys);
  }
  expect(vi.mocked(delay).mock.calls.map(([ms]) => ms)).toEqual([100, 300]);
});
