import { expect, it } from "vitest";
import { BACKLOG_TURN_MS, Backlog, INPUT_TURN_MS, InputGate, SMALL_INPUT_BYTES } from "./backlog.ts";
import type { Clock } from "../clock.ts";
import { yieldToEventLoop } from "../wait.ts";

it("the backlog resumes callers in rotation, and ends a turn when their async work uses up the budget", async () => {
  let nowMs = 0;
  const backlog = new Backlog({ monotonicMs: () => nowMs } as Clock);
  let slices = "";
  const flood = async (name: string) => {
    for (let slice = 0; slice < 2; slice++) {
      await backlog.next(name);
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

it("a connection with many waiting streams gets no more turns in the backlog than another one", async () => {
  const backlog = new Backlog({ monotonicMs: () => 0 } as Clock);
  const order: string[] = [];
  await Promise.all([..."aaab"].map((name) => backlog.next(name).then(() => order.push(name))));
  expect(order.join("")).toBe("abaa");
});

it("the input gate defers input to the next turn once INPUT_TURN_MS has passed", async () => {
  let nowMs = 100;
  const clock = { monotonicMs: () => nowMs } as Clock;
  const gate = new InputGate(clock, new Backlog(clock));
  const handled: string[] = [];
  gate.run("a", () => handled.push("a"));
  nowMs += INPUT_TURN_MS + 1;
  gate.run("b", () => handled.push("b"));
  expect(handled).toEqual(["a"]);
  await yieldToEventLoop();
  expect(handled).toEqual(["a", "b"]);
  expect(gate.isTurnFull()).toBe(false);
});

it("small input does not wait for all connections with large input", async () => {
  let nowMs = 0;
  const clock = { monotonicMs: () => nowMs } as Clock;
  const gate = new InputGate(clock, new Backlog(clock));
  let order = "";
  const handle = async (name: string) => {
    await gate.next(name, name === "s" ? SMALL_INPUT_BYTES : SMALL_INPUT_BYTES + 1);
    nowMs += BACKLOG_TURN_MS;
    order += name;
  };
  await Promise.all([..."abcs"].map(handle));
  expect(order).toBe("asbc");
});

it("a caller leaves the backlog when its signal is aborted", async () => {
  const backlog = new Backlog({ monotonicMs: () => 0 } as Clock);
  const gone = new AbortController();
  let order = "";
  const all = [..."abc"].map((name) =>
    backlog.next("connection", name === "b" ? gone.signal : undefined).then(() => (order += name)),
  );
  gone.abort();
  await Promise.all(all);
  expect(order).toBe("bac");
});
