import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it } from "vitest";
import { RUN } from "./restart.ts";

it.runIf(process.platform === "linux")("the command of --run finishes although nobody reads its output", async () => {
  using folder = fs.mkdtempDisposableSync(path.join(os.tmpdir(), "run-"));
  const words = ["-c", RUN, "sh", "lock", "seq 200000 && : >done", ""];
  const child = spawn("sh", words, { cwd: folder.path, stdio: ["ignore", "pipe", "ignore"] });
  child.stdout.destroy();
  await once(child, "exit");
  expect(fs.readdirSync(folder.path)).toContain("done");
});
