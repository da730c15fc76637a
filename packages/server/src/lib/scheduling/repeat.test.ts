import { expect, it } from "vitest";
import { VirtualClock } from "../testing/virtual-clock.ts";
import { repeat } from "./repeat.ts";

it("repeat() calls all callers of an interval at the same moments, each until its own signal is aborted", () => {
  const clock = new VirtualClock();
  const calls: string[] = [];
  const start = (name: string, intervalMs: number) => {
    const stop = new AbortController();
    repeat(clock, intervalMs, stop.signal, () => calls.push(`${name} ${clock.monotonicMs()}`));
    return stop;
  };
  const first = start("a", 100);
  clock.advance(30);
  const [second, slow] = [start("b", 100), start("slow", 200)];
  clock.advance(100);
  first.abort();
  clock.advance(120);
  second.abort();
  slow.abort();
  clock.advance(1000);
  start("c", 100);
  clock.advance(100);
  expect(calls).toEqual(["a 100", "b 100", "b 200", "slow 230", "c 1350"]);
});
