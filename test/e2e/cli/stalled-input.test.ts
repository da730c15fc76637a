import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { ourBin, temporaryFolder } from "../harness/processes.ts";

it("one SIGTERM ends a restore whose standard input is stalled", async () => {
  using folder = temporaryFolder("stalled-input");
  const words = ["snapshot", "restore", "-", "--data-dir=restored"];
  const child = spawn(path.join(ourBin, "etcdutl"), words, { cwd: folder.path });
  onTestFinished(() => void child.kill("SIGKILL"));
  const ended = once(child, "exit");

  // A gzip header whose file name never ends. No pipe holds that much, so the restore is reading by then.
  const input = Buffer.concat([Buffer.from("1f8b0808000000000003", "hex"), Buffer.alloc(2 ** 20, "a")]);
  await new Promise((resolve) => child.stdin.write(input, resolve));
  child.kill("SIGTERM");
  expect(await ended).toEqual([143, null]);
  expect(fs.readdirSync(folder.path)).toEqual([]);
});
