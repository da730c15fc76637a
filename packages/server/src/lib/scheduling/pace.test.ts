import { describe, expect, it } from "vitest";
import { VirtualClock } from "../testing/virtual-clock.ts";
import { Pace } from "./pace.ts";

describe("Pace", () => {
  it("yields one event-loop turn, and pauses longer after a latency-sensitive request", async () => {
    const clock = new VirtualClock();
    const pace = new Pace(clock);
    await pace.nextTurn();
    expect(pace.pauseIfBusy()).toBeUndefined();
    pace.recordRequest();
    let isDone = false;
    const rest = pace.nextTurn().then(() => {
      isDone = true;
    });
    await new Promise(setImmediate);
    expect(isDone).toBe(false);
    clock.advance(1);
    await rest;
    clock.advance(5);
    await expect(pace.pauseIfBusy()).resolves.toBeUndefined();
    clock.advance(100);
    expect(pace.pauseIfBusy()).toBeUndefined();
    await pace.nextTurn();
  });
});
