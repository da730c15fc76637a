/**
 * Each way to install only the tools, outside the checkout and beside a stock etcd. The archive of the tools and the
 * .deb lie beside ETCD_TS_ARCHIVE.
 */
import { execFileSync, spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { cleanEnvironment, Member, realBin, temporaryFolder } from "../harness/processes.ts";
import { tarballsIn } from "../harness/tarballs.ts";
import { mainJob } from "./main-job.ts";

const archive = process.env["ETCD_TS_ARCHIVE"];
const NAMES = ["etcdctl-ts", "etcdutl-ts"];
let folder: ReturnType<typeof temporaryFolder>;
const inFolder = (...names: string[]) => path.join(folder.path, ...names);
const exec = (command: string, args: string[], cwd = folder.path) =>
  execFileSync(command, args, { cwd, encoding: "utf8", stdio: "pipe" });

function built(pattern: RegExp): string {
  const parent = path.dirname(String(archive));
  return path.join(parent, String(fs.readdirSync(parent).find((name) => pattern.test(name))));
}

/** Checks that `bin` has only the two tools, that they print their own names, and that they do the main job. */
async function check(bin: string): Promise<void> {
  expect(fs.readdirSync(bin).sort()).toEqual(NAMES);
  {
    await using member = await Member.start({ bin: String(realBin), dataDir: inFolder("data") });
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
    expect(shell(`${guarded}; etcdctl-ts --context c del k; etcdctl-ts --context c get k`)).toMatch(
      /run etcdctl get\n$/,
    );
  }
  await mainJob({ tools: bin, suffix: "-ts", server: String(realBin) });
}

describe.skipIf(!realBin)("the tools work beside a stock etcd", { timeout: 600_000 }, () => {
  beforeEach(() => {
    folder = temporaryFolder("install");
  });
  afterEach(() => folder[Symbol.dispose]());

  it("from their npm package", async () => {
    exec("npm", [
      "install",
      "--global",
      "--prefer-offline",
      "--prefix",
      inFolder("prefix"),
      tarballsIn(folder.path).tools,
    ]);
    expect(fs.readdirSync(inFolder("prefix/lib/node_modules/etcd-ts-tools/dist/deploy"))).toContain(
      "etcd-backup.service",
    );
    await check(inFolder("prefix/bin"));
  });

  it.skipIf(!archive)("from their archive", async () => {
    exec("tar", ["-xzf", built(/^etcd-ts-tools-v.*-linux-amd64/), "--strip-components=1"]);
    expect(fs.existsSync(inFolder("etcd"))).toBe(false);
    for (const _ of ["install", "upgrade"]) exec("./install", [inFolder("prefix")]);
    for (const name of ["etcdctl", "etcdutl"]) fs.rmSync(inFolder(name));
    await check(inFolder("prefix/bin"));
  });

  it.skipIf(!archive)("from the .deb, whose files all have names of their own", async () => {
    const root = inFolder("root");
    for (const name of ["info", "updates"]) fs.mkdirSync(path.join(root, "var/lib/dpkg", name), { recursive: true });
    const options = [`--root=${root}`, `--log=${inFolder("log")}`, "--force-depends,not-root,bad-path"];
    exec("dpkg", [...options, "--install", built(/_amd64\.deb$/)]);
    const files = exec("find", ["usr", "-type", "f"], root).trim().split("\n");
    expect(files.filter((file) => !/etcd[cu]tl-ts|etcd-ts-tools/.test(file))).toEqual([]);
    expect(files).toContain("usr/share/bash-completion/completions/etcdctl-ts");
    expect(exec("zcat", ["usr/share/man/man1/etcdctl-ts.1.gz"], root)).toContain('.SS "etcdctl\\-ts backup run ');
    await check(path.join(root, "usr/bin"));
  });
});
