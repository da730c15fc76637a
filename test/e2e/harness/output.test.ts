import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { Output } from "./output.ts";
import { temporaryFolder } from "./processes.ts";

test("Output has a line that the event loop has not delivered yet, and has it once", async () => {
  using folder = temporaryFolder("output");
  const written = path.join(folder.path, "written");
  const child = spawn("sh", ["-c", 'echo first >&2; : > "$0"; read line; echo second >&2', written]);
  const output = new Output(child.stdout, child.stderr);
  // Waits without a turn of the event loop.
  while (!fs.existsSync(written));
  expect(output.text).toBe("first\n");
  child.stdin.end();
  await once(child, "close");
  expect(output.text).toBe("first\nsecond\n");
});
