import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import type { ChildEnd, Output } from "@etcd-ts/cli";
import { expect, it, onTestFinished, vi } from "vitest";
import { fromPs, type JobProcess, ProcessTree } from "./process-tree.ts";
import { runWhileHeld, untilRenewed } from "./stop-on-loss.ts";

/** Runs a shell that ends at the first signal, and whose child ends at `endsAt`. The TTL is 100 s. */
function setUp(endsAt: string, stopsOnLoss = true) {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const leaseState = { ttlMs: 100_000, expiresAtMs: 100_000 };
  const loss = new AbortController();
  const holding = { session: { leaseState, ttlSeconds: 100 }, lost: loss.signal, stopsOnLoss };
  const job = { pids: [7], sentAtMs: {} as Record<string, number>, end: (_end: ChildEnd) => {} };
  const signal = (name: string) => {
    job.sentAtMs[name] ??= performance.now();
    job.end({ kind: "killed", signal: name });
    if (name === endsAt) job.pids = [];
  };
  const write = vi.fn();
  const run = () =>
    new Promise<ChildEnd>((resolve) => {
      job.end = resolve;
    });
  const find = () => job.pids.map((pid) => ({ pid, name: "sh" }) as JobProcess);
  const tree = { rootPid: undefined, find, signal, now: () => 0 };
  const start = () => runWhileHeld({ run, err: { write } as unknown as Output }, { words: [], env: {} }, holding, tree);
  return { holding, job, leaseState, loss, start, write };
}

const pass = (ms: number) => vi.advanceTimersByTimeAsync(ms);

it.each([
  ["SIGTERM", { SIGTERM: 75_000 }],
  ["SIGKILL", { SIGTERM: 75_000, SIGKILL: 95_000 }],
])("a command that needs %s has ended before its lease does", async (signal, sentAtMs) => {
  const { job, start } = setUp(signal);
  const end = start();
  await pass(99_000);
  expect(job.sentAtMs).toEqual(sentAtMs);
  expect(await end).toEqual({ kind: "stopped", isExpiry: true, signal });
});

it("a late renewal spares the command", async () => {
  const { job, leaseState, start } = setUp("SIGTERM");
  const end = start();
  await pass(74_000);
  leaseState.expiresAtMs += 70_000;
  await pass(70_000);
  job.pids = [];
  job.end({ kind: "exited", code: 3 });
  expect([await end, job.sentAtMs]).toEqual([{ kind: "exited", code: 3 }, {}]);
});

it("a lock that is gone stops the command at once, and a process that survives is named", async () => {
  const { job, loss, start, write } = setUp("never");
  const end = start();
  await pass(1000);
  loss.abort();
  await pass(10_000);
  expect(job.sentAtMs).toEqual({ SIGTERM: 1000, SIGKILL: 6000 });
  expect(write).toHaveBeenCalledExactlyOnceWith(expect.stringContaining("without the lock: 7 (sh)."));
  job.pids = [];
  await pass(1000);
  expect(await end).toMatchObject({ isExpiry: false });
});

it("without stopsOnLoss, a command outlasts its lease, and the loss is reported at its end", async () => {
  const { job, start } = setUp("SIGTERM", false);
  const end = start();
  await pass(200_000);
  job.pids = [];
  job.end({ kind: "exited", code: 0 });
  expect([await end, job.sentAtMs]).toEqual([{ kind: "stopped", isExpiry: true, signal: undefined }, {}]);
});

it("a command does not start while little of the TTL is left", async () => {
  const { holding, leaseState } = setUp("SIGTERM");
  await pass(70_000);
  const onReady = vi.fn();
  void untilRenewed(holding, new AbortController().signal).then(onReady);
  await pass(1000);
  expect(onReady).not.toHaveBeenCalled();
  leaseState.expiresAtMs += 70_000;
  await pass(1000);
  expect(onReady).toHaveBeenCalled();
});

it.runIf(process.platform === "linux").each(fs.existsSync("/bin/ps") ? [undefined, fromPs] : [undefined])(
  "a command's processes include an orphan and a child without its variables, but no other job (%#)",
  async (list) => {
    const start = (key: string, script: string) =>
      spawn("sh", ["-c", script], { env: { ...process.env, TREE_KEY: key } });
    const other = start(`${process.pid}0`, "exec sleep 100");
    const job = start(`${process.pid}`, "orphan=$(sleep 100 >&2 & echo $!); env -i sleep 100 & echo $orphan $!; wait");
    const tree = new ProcessTree({ TREE_KEY: `${process.pid}` }, list);
    tree.rootPid = job.pid;
    const pids = () => new Set(tree.find().map(({ pid }) => pid));
    onTestFinished(() => void other.kill());

    const children = String(await once(job.stdout, "data"))
      .split(" ")
      .map(Number);
    await expect.poll(() => pids(), { timeout: 60_000 }).toEqual(new Set([job.pid, ...children]));
    job.kill();
    await once(job, "exit");
    tree.rootPid = undefined;
    await expect.poll(() => pids(), { timeout: 60_000 }).toEqual(new Set(children));
    tree.signal("SIGKILL");
    await expect.poll(() => tree.find(), { timeout: 60_000 }).toEqual([]);
  },
);
