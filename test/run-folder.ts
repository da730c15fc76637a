/** Gives a run its environment and its temporary directories. Only the logs of failed tests outlive the run. */
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import type { TestProject } from "vitest/node";
import { isolate } from "./environment.ts";

declare module "vitest" {
  interface ProvidedContext {
    logFolder: string;
    memoryFolder: string | undefined;
  }
}

/** As that of /tmp, because some tests run a program as another user. */
const SHARED_MODE = 0o1777;
const MEMORY = "/dev/shm";
/** A container has only 64 MiB there by default. */
const MEMORY_FREE_BYTES_MIN = 2 * 2 ** 30;

/** Returns undefined if this machine has no file system in memory with enough room. */
function createMemoryFolder(): string | undefined {
  try {
    const { bavail, bsize } = fs.statfsSync(MEMORY);
    if (bavail * bsize < MEMORY_FREE_BYTES_MIN) return undefined;
    const folder = fs.mkdtempSync(path.join(MEMORY, "etcd-"));
    fs.chmodSync(folder, SHARED_MODE);
    return folder;
  } catch {
    return undefined;
  }
}

function remove(folder: string): void {
  try {
    fs.rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  } catch (error) {
    process.stderr.write(`Cannot remove ${folder}: ${(error as Error).message}\n`);
  }
}

function cleanUp(temporary: string, logs: string): void {
  if (fs.readdirSync(logs).length > 0) {
    const kept = `${temporary}-logs`;
    fs.renameSync(logs, kept);
    process.stderr.write(`The whole logs of the failed tests' members are in ${kept}\n`);
  }
  remove(temporary);
}

export default function setup(project: TestProject): () => void {
  const callers = { ...process.env };
  // The name is short, because the path of a Unix socket has only about 100 bytes.
  const temporary = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-"));
  const home = path.join(temporary, "home");
  const logs = path.join(temporary, "logs");
  for (const folder of [home, logs]) fs.mkdirSync(folder, { mode: 0o700 });
  fs.chmodSync(temporary, SHARED_MODE);
  // Downloaded programs are kept for the next run, where .ci/run keeps its own.
  process.env["ETCD_TS_PROGRAMS"] ??= path.join(os.tmpdir(), "etcd-ts-programs");
  isolate(process.env, { temporary, home });
  project.provide("logFolder", logs);
  const memoryFolder = createMemoryFolder();
  project.provide("memoryFolder", memoryFolder);

  function teardown(): void {
    process.off("exit", teardown);
    // In watch mode, this process starts another run when the configuration changes.
    Object.assign(process.env, callers);
    for (const name of Object.keys(process.env)) if (!(name in callers)) delete process.env[name];
    if (memoryFolder) remove(memoryFolder);
    cleanUp(temporary, logs);
  }
  // After Ctrl-C, vitest exits without its teardown.
  process.on("exit", teardown);
  return teardown;
}
