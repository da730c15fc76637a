import { randomUUID } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it } from "vitest";
import { execute } from "./execute.ts";
import { Host } from "./network.ts";
import { UPLOADED, removeTools } from "./tools.ts";

it.runIf(process.platform === "linux")("removes the tools of earlier runs, but no folder of the operator", async () => {
  using folder = fs.mkdtempDisposableSync(path.join(os.tmpdir(), "tools-"));
  const brought = path.join(folder.path, "tools");
  const running = `tools.${randomUUID()}`;
  for (const name of ["tools", "tools.bak", `tools.${randomUUID()}`]) {
    fs.mkdirSync(path.join(folder.path, name));
    fs.utimesSync(path.join(folder.path, name), 0, 0);
  }
  fs.mkdirSync(path.join(folder.path, running));

  const host = new Host("a", (words) => execute(words.map((word) => word.replace(UPLOADED, brought))));
  expect(await removeTools(host, UPLOADED)).toBe(true);
  expect(fs.readdirSync(folder.path).sort()).toEqual([running, "tools.bak"].sort());
});
