// Runs the command lines of `etcdctl cluster` in one process, which so reads each fact of a snapshot only once.
// The caller sends one at a time, and only after the reply to the one before.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import { answerCalls, type Io, runInProcess, SUCCESS, wholeLines } from "@etcd-ts/cli";
import { SnapshotFacts } from "@etcd-ts/server/storage";
import type { ToolIo } from "./context.ts";
import { KeptInput } from "./input/kept-input.ts";

/** Waits for the lock. It belongs to the open file, so it outlasts flock(1), and ends with this process at the latest. */
function holdLock(file: string): Disposable {
  const descriptor = fs.openSync(file, fs.existsSync(file) ? "r" : "a");
  const { status, stderr, error } = spawnSync("flock", ["0"], { stdio: [descriptor, "ignore", "pipe"] });
  if (status === 0) return { [Symbol.dispose]: () => fs.closeSync(descriptor) };
  fs.closeSync(descriptor);
  throw new Error(`cannot lock ${file}: ${error?.message ?? stderr}`);
}

export async function runResident(io: Io, run: (io: ToolIo) => Promise<number>): Promise<number> {
  const snapshotFacts = new SnapshotFacts();
  using keptInput = new KeptInput();
  await answerCalls(io, wholeLines(io.input.pieces()), async (call) => {
    using _lock = call.lock === undefined ? undefined : holdLock(call.lock);
    return await runInProcess(io, call, (own) => run({ ...own, snapshotFacts, keptInput }));
  });
  return SUCCESS;
}
