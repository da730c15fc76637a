import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { cleanEnvironment, httpGet, Member, ourBin, temporaryFolder, until } from "../harness/processes.ts";

test("the web page names etcdctl as it is installed", async () => {
  using folder = temporaryFolder("ui-name");
  await using member = await Member.start({ dataDir: path.join(folder.path, "data") });
  const program = path.join(folder.path, "etcdctl-ts");
  fs.symlinkSync(path.join(ourBin, "etcdctl"), program);
  const ui = spawn(program, ["ui", `--endpoints=${member.endpoint}`], { env: cleanEnvironment({}) });
  onTestFinished(() => void ui.kill());
  const url = String(await once(ui.stdout, "data")).trim();
  const script = await until("the script is served", () => httpGet(`${url}page.js`));
  expect(new Set(script.match(/etcdctl\S* /g))).toEqual(new Set(["etcdctl-ts "]));
});
