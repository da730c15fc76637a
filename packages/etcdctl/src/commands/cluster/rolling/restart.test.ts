import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { text } from "node:stream/consumers";
import { expect, it, onTestFinished } from "vitest";
import { RUN } from "./restart.ts";

it.runIf(process.platform === "linux")("the command of --run finishes although nobody reads its output", async () => {
  using folder = fs.mkdtempDisposableSync(path.join(os.tmpdir(), "run-"));
  const words = ["-c", RUN, "sh", "lock", "seq 200000 && : >done", ""];
  const child = spawn("sh", words, { cwd: folder.path, stdio: ["ignore", "pipe", "ignore"] });
  child.stdout.destroy();
  await once(child, "exit");
  expect(fs.readdirSync(folder.path)).toContain("done");
});

it.runIf(process.platform === "linux")(
  "the command of --run says that it waits for that of an earlier run",
  async () => {
    using folder = fs.mkdtempDisposableSync(path.join(os.tmpdir(), "run-"));
    const earlier = spawn("flock", ["lock", "sh", "-c", "echo held; cat"], { cwd: folder.path });
    onTestFinished(() => void earlier.stdin.end());
    await once(earlier.stdout, "data");

    const child = spawn("sh", ["-c", RUN, "sh", "lock", "echo done", ""], { cwd: folder.path });
    expect(String(await once(child.stdout, "data"))).toMatch(/^Waiting for the --run command of an earlier run.*\n$/);
    earlier.stdin.end();
    expect(await text(child.stdout)).toMatch(/^done\n/);
  },
);
