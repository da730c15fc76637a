/** Each way to install only the tools, outside the checkout and beside a stock etcd. */
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { cleanEnvironment, Member, realBin, temporaryFolder } from "../harness/processes.ts";
import { archive, installFromArchive, installFromDeb, installFromNpm } from "./installs.ts";
import { mainJob } from "./main-job.ts";

const NAMES = ["etcdctl-ts", "etcdutl-ts"];
let folder: ReturnType<typeof temporaryFolder>;

/** Checks that `bin` has only the tools, and that they print their own names. */
async function check(bin: string): Promise<void> {
  expect(fs.readdirSync(bin).sort()).toEqual(NAMES);
  await using member = await Member.start({ bin: String(realBin), dataDir: path.join(folder.path, "data") });
  const env = cleanEnvironment({
    PATH: `${bin}:${realBin}:${process.env["PATH"]}`,
    ETCDCTL_ENDPOINTS: member.endpoint,
  });
  const shell = (line: string) =>
    spawnSync("sh", ["-c", `${line} 2>&1`], { cwd: folder.path, env, encoding: "utf8" }).stdout;
  expect(shell("command -v etcd")).toBe(`${path.join(String(realBin), "etcd")}\n`);
  expect(shell("etcdctl-ts put k 'run etcdctl get' && etcdctl-ts get k")).toBe("OK\nk\nrun etcdctl get\n");
  expect(shell("etcdctl-ts version")).toMatch(/^etcdctl version: /);
  expect(shell("etcdctl-ts get --help")).toContain("etcdctl-ts get [options]");
  expect(shell("etcdctl-ts snapshot --help")).toContain("etcdutl-ts)");
  expect(shell("etcdctl-ts completion bash")).toContain("complete -F _etcdctl-ts etcdctl-ts\n");
  expect(shell("etcdctl-ts snapshot save s.db && etcdctl-ts snapshot status s.db")).toContain(
    "Use `etcdutl-ts snapshot status`",
  );
  const restore =
    "etcdutl-ts snapshot restore s.db --all --print-commands --initial-cluster a=http://127.0.0.1:1 --data-dir d";
  expect(shell(restore)).toMatch(/^etcdutl-ts snapshot restore s\.db /m);
  // The guard of a context knows a command by its name.
  const guarded = `export XDG_CONFIG_HOME="$PWD"; unset ETCDCTL_ENDPOINTS; etcdctl-ts context add c --read-only --endpoints ${member.endpoint}`;
  expect(shell(`${guarded}; etcdctl-ts --context c del k; etcdctl-ts --context c get k`)).toMatch(/run etcdctl get\n$/);
}

describe.skipIf(!realBin)("the tools work beside a stock etcd", { timeout: 600_000 }, () => {
  beforeEach(() => {
    folder = temporaryFolder("install");
  });
  afterEach(() => folder[Symbol.dispose]());

  it("from their npm package", () => check(installFromNpm(folder.path)));

  // It has runtimes of its own. main-job-other-tools.test.ts runs the main job after the other installs.
  it.skipIf(!archive)("from their archive, also for the main job", async () => {
    const tools = installFromArchive(folder.path);
    await check(tools);
    await mainJob({ tools, suffix: "-ts", server: String(realBin), isBrief: true });
  });

  it.skipIf(!archive)("from the .deb, whose files all have names of their own", () =>
    check(installFromDeb(folder.path)),
  );
});
