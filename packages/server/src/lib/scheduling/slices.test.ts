import { expect, it } from "vitest";
import { VirtualClock } from "../testing/virtual-clock.ts";
import { laterSlices, Scheduler, type Slices } from "./slices.ts";
import { yieldToEventLoop } from "../wait.ts";

it("the scheduler runs short work at once up to a budget, and long work one slice per turn and client", async () => {
  const clock = new VirtualClock();
  const done: string[] = [];
  const pause = async (): Promise<void> => {
    await yieldToEventLoop();
    done.push("|");
  };
  const refuse = () => new Error("too much");
  const scheduler = new Scheduler({ clock, pause, refuse, waitingMax: 100, waitingPerClientMax: 4 });
  const work = function* (name: string, slices: number): Slices<string> {
    for (let left = slices; ;) {
      clock.advance(1);
      done.push(name);
      if (--left === 0) return name;
      yield;
    }
  };
  const run = (name: string, slices: number) => scheduler.run(work(name, slices), { client: name }, () => name);
  for (let i = 0; i < 8; i++) expect(run("a", 1)).toBe("a");
  const long = [run("b", 3), run("c", 3)];
  const short = ["d", "e", "f", "g"].map((name) => run(name, 1));
  const full = Array.from({ length: 5 }, () => run("h", 1));
  await expect(full[4]).rejects.toThrow("too much");
  await Promise.all([...long, ...short, ...full.slice(0, 4)]);
  expect(done.join("")).toBe("aaaaaaaa|b|c|defghb|c|hb|c|hh");
});

it("work wrapped in laterSlices() does not start in the current turn, and runs one slice per turn", async () => {
  const clock = new VirtualClock();
  const refuse = () => new Error("too much");
  const scheduler = new Scheduler({ clock, pause: yieldToEventLoop, refuse, waitingMax: 9, waitingPerClientMax: 9 });
  let turn = 0;
  const turns: number[] = [];
  const next = () => {
    turn++;
    if (turns.length < 6) setImmediate(next);
  };
  next();
  const work = function* (): Slices<void> {
    turns.push(turn);
    yield;
    turns.push(turn);
  };
  const jobs = ["a", "b", "c"].map((client) => scheduler.run(laterSlices(work()), { client }, () => client));
  expect(turns).toEqual([]);
  await Promise.all(jobs);
  expect(new Set(turns).size).toBe(6);
});
