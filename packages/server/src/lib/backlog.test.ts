import { expect, it } from "vitest";
import { BACKLOG_TURN_MS, Backlog } from "./backlog.ts";
import type { Clock } from "./clock.ts";
import { yieldToEventLoop } from "./wait.ts";

it("the backlog resumes callers in rotation, and ends a turn when their async work has used its time", async () => {
  let nowMs = 0;
  const backlog = new Backlog({ monotonicMs: () => nowMs } as Clock);
  let slices = "";
  const flood = async (name: string) => {
    for (let slice = 0; slice < 2; slice++) {
      await backlog.next();
      for (let step = 0; step < 10; step++) await undefined;
      nowMs += BACKLOG_TURN_MS / 2;
      slices += name;
    }
  };
  void Promise.all(["a", "b", "c"].map(flood));
  for (let turn = 0; turn < 3; turn++) {
    await yieldToEventLoop();
    slices += "|";
  }
  expect(slices).toBe("ab|ca|bc|");
});
