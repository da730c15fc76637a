/** Gives a run its environment and its one temporary directory. Only the logs of failed tests outlive the run. */
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import type { TestProject } from "vitest/node";
import { isolate } from "./environment.ts";

declare module "vitest" {
  interface ProvidedContext {
    logFolder: string;
  }
}

/** As that of /tmp, because some tests run a program as another user. */
const SHARED_MODE = 0o1777;

function cleanUp(temporary: string, logs: string): void {
  if (fs.readdirSync(logs).length > 0) {
    const kept = `${temporary}-logs`;
    fs.renameSync(logs, kept);
    process.stderr.write(`The whole logs of the failed tests' members are in ${kept}\n`);
  }
  try {
    fs.rmSync(temporary, { recursive: true, force: true, maxRetries: 3 });
  } catch (error) {
    process.stderr.write(`Cannot remove ${temporary}: ${(error as Error).message}\n`);
  }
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

  function teardown(): void {
    process.off("exit", teardown);
    // In watch mode, this process starts another run when the configuration changes.
    Object.assign(process.env, callers);
    for (const name of Object.keys(process.env)) if (!(name in callers)) delete process.env[name];
    cleanUp(temporary, logs);
  }
  // After Ctrl-C, vitest exits without its teardown.
  process.on("exit", teardown);
  return teardown;
}
