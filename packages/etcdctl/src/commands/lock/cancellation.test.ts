import fs from "node:fs";
import { expect, it, onTestFinished, vi } from "vitest";
import { Cancellation } from "./cancellation.ts";
import type { JobProcess } from "./process-tree.ts";
import type { Arrival } from "./signal-watch.ts";

const watch = vi.hoisted(() => ({ report: (_: Arrival) => {} }));
vi.mock("./signal-watch.ts", () => ({
  SignalWatch: class {
    constructor(_: unknown, report: typeof watch.report) {
      watch.report = report;
    }
    async settle() {}
    [Symbol.dispose]() {}
  },
}));

const TIME = 1000;

/** Sends SIGTERM to the tool's group. The command has the PID 1, and is the parent of the others. No process ends. */
function cancel(...processes: Pick<JobProcess, "pid" | "startedAt" | "isInToolsGroup">[]) {
  vi.useFakeTimers();
  const write = vi.spyOn(fs, "write").mockImplementation(() => {});
  const sent: number[] = [];
  const tree = {
    rootPid: 1,
    now: () => TIME,
    find: () => processes.map((each) => ({ parentPid: 1, name: "", isStopped: false, ...each })),
    signal: (_: string, receivers: readonly JobProcess[] = []) => void sent.push(...receivers.map(({ pid }) => pid)),
  };
  const cancellation = new Cancellation(tree);
  onTestFinished(() => {
    cancellation[Symbol.dispose]();
    write.mockRestore();
    vi.useRealTimers();
  });
  watch.report({ name: "SIGTERM", isForTool: true, isForGroup: true, time: TIME });
  return { cancellation, sent };
}

it("outside the tool's group, the command and its steps get the signal at once, and a doubtful process later", async () => {
  const starts = [TIME, TIME - 50, TIME - 1, TIME];
  const { sent } = cancel(...starts.map((startedAt, at) => ({ pid: at + 1, startedAt, isInToolsGroup: false })));
  expect(sent).toEqual([1, 2]);
  await vi.advanceTimersByTimeAsync(60_000);
  expect(sent).toEqual([1, 2, 3]);
});

it("a new process that is left behind gets SIGTERM in the end, because a supervisor may have missed it", async () => {
  const { cancellation, sent } = cancel(
    { pid: 2, startedAt: TIME - 500, isInToolsGroup: true },
    { pid: 3, startedAt: TIME - 20, isInToolsGroup: true },
  );
  void cancellation.finish({ kind: "killed", signal: "SIGTERM" }, new AbortController().signal);
  await vi.advanceTimersByTimeAsync(4000);
  expect(sent).toEqual([]);
  await vi.advanceTimersByTimeAsync(60_000);
  expect(sent).toEqual([3]);
});
