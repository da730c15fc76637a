/** Runs in each test file. Records the logs of its members, and deletes them unless one of its tests has failed. */
import fs from "node:fs";
import path from "node:path";
import { afterAll, expect, inject, type RunnerTask } from "vitest";
import { recordLogs } from "./e2e/harness/output.ts";

const NAME_LENGTH_MAX = 120;
const fileName = (text: string): string => text.replaceAll(/[^\w.]+/g, "-").slice(-NAME_LENGTH_MAX);

const testFile = path.relative(path.dirname(import.meta.dirname), expect.getState().testPath ?? "");
const folder = path.join(inject("logFolder"), fileName(testFile));
let starts = 0;

recordLogs((member) => {
  const ofTest = path.join(folder, fileName(expect.getState().currentTestName ?? "setup"));
  fs.mkdirSync(ofTest, { recursive: true });
  return path.join(ofTest, `${++starts}-${fileName(member)}.log`);
});

const hasFailed = (task: Readonly<RunnerTask>): boolean =>
  task.result?.state === "fail" || ("tasks" in task && task.tasks.some(hasFailed));

// biome-ignore lint/correctness/noEmptyPattern: vitest reads the names of fixtures from this pattern
afterAll(({}, file) => {
  if (!hasFailed(file)) fs.rmSync(folder, { recursive: true, force: true });
});
