/** The guards of deploy/restore-cluster.sh, on one member. Stand-ins run the host's commands on this machine. */
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { freePort, Member, must, ourBin, repoRoot, run, runFile, temporaryFolder } from "../harness/processes.ts";

const SCRIPT = path.join(repoRoot, "deploy/restore-cluster.sh");

describe.runIf(process.platform === "linux")("the restore's script", () => {
  const folder = temporaryFolder("restore-script");
  const inFolder = (name: string) => path.join(folder.path, name);
  const dataDir = inFolder("data");
  const work = inFolder("work");
  let member: Member;

  const STAND_INS = {
    ssh: `case "$*" in *" -O exit "*) exit ;; esac
      for line; do :; done
      exec sh -c "$line"`,
    id: '[ "$1" = -u ] && echo 0',
    df: "echo disk 0 0 $FREE_KB",
    systemctl: `[ "$1" != "$FAILING" ] || exit 1
      case $1 in show) echo LoadState=loaded ;; start | stop) echo "$@" >>${inFolder("units")} ;; esac`,
    "etcdctl-ts": 'echo --restored; [ "$2" = --help ]',
    "etcdutl-ts": `exec "${ourBin}/etcdutl" "$@"`,
  };

  function runScript({ answer = "y", freeKb = 1e6, failing = "", snapshot = inFolder("s.db") } = {}) {
    const env = { PATH: `${inFolder("bin")}:${process.env["PATH"]}`, FREE_KB: String(freeKb), FAILING: failing };
    return runFile(inFolder("script"), [snapshot, dataDir, "a"], { env, stdin: `${answer}\n` });
  }

  async function restore(options?: Parameters<typeof runScript>[0]) {
    const result = await runScript(options);
    expect([result.code, fs.existsSync(work)], result.stderr).toEqual([1, false]);
    return { ...result, units: fs.readFileSync(inFolder("units"), "utf8") };
  }

  beforeAll(async () => {
    const script = fs.readFileSync(SCRIPT, "utf8");
    const confined = script.replaceAll("/var/lib/etcd-restore", work).replaceAll("/etc/kubernetes", "/none");
    fs.writeFileSync(inFolder("script"), confined, { mode: 0o755 });
    fs.mkdirSync(inFolder("bin"));
    for (const [name, text] of Object.entries(STAND_INS))
      fs.writeFileSync(inFolder(`bin/${name}`), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
    member = await Member.start({ dataDir });
    await must("etcdctl", ["--endpoints", member.endpoint, "snapshot", "save", inFolder("s.db")]);
  });
  beforeEach(() => fs.writeFileSync(inFolder("units"), ""));
  afterAll(async () => {
    await member?.kill();
    folder[Symbol.dispose]();
  });

  it("copies nothing to a disk that the copy would fill", async () => {
    const stderr = expect.stringMatching(/has 100 MiB free.*stopped and restored nothing.\n$/s);
    expect(await restore({ freeKb: 102_400 })).toMatchObject({ stdout: "", stderr, units: "" });
  });

  it("stops nothing, and leaves no copy, if the operator says no", async () => {
    expect(await restore({ answer: "n" })).toMatchObject({ stdout: expect.stringContaining("Go on?"), units: "" });
  });

  it("refuses its own copy as the snapshot, because it would delete that", async () => {
    const snapshot = path.join(work, "snapshot");
    fs.cpSync(inFolder("s.db"), snapshot);
    const stderr = expect.stringContaining("copy that file elsewhere first");
    expect(await runScript({ snapshot, answer: "n" })).toMatchObject({ code: 1, stderr });
    expect(fs.readdirSync(work)).toEqual(["snapshot"]);
    fs.rmSync(work, { recursive: true });
  });

  it("restores nothing while etcd has its database open", async () => {
    const { stdout, stderr, units } = await restore();
    expect(stderr).toMatch(/is not etcd's.*\n {2}on a: systemctl start etcd\n$/s);
    expect([stdout.includes("Restoring"), units]).toEqual([false, "stop etcd\n"]);
  });

  it("keeps no plan after a failed check, and prints the command that repeats only the check", async () => {
    await member.stop();
    const { stdout, stderr, units } = await restore();
    expect(stdout).toMatch(/^REVISION .*\n {2}The old data is in /ms);
    expect(stderr).toMatch(/check has not passed.*\n {2}\S+etcdctl-ts doctor --restored [0-9a-f]+:\d+\n$/s);
    expect(units).toBe("stop etcd\nstart --no-block etcd\n");
  });

  it("goes on with a kept plan only until etcd has run on its result", async () => {
    await member.stop();
    expect((await runScript({ failing: "start" })).stderr).toContain("The restore is not finished.");
    expect((await runScript({ answer: "n" })).stdout).toContain("goes on with the unfinished restore");

    await using rebooted = await Member.start({ dataDir });
    await must("etcdctl", ["--endpoints", rebooted.endpoint, "put", "later", "1"]);
    await rebooted.stop();
    expect((await restore()).stdout).toContain("is complete, so this is a new one");
    await using restored = await Member.start({ dataDir });
    expect(await run("etcdctl", ["--endpoints", restored.endpoint, "get", "later"])).toMatchObject({
      code: 0,
      stdout: "",
    });
  });

  it("finds in the tools' output each text that it relies on", async () => {
    const said = async (program: "etcdctl" | "etcdutl", ...words: string[]) => {
      const { stdout, stderr } = await run(program, words);
      return stdout + stderr;
    };
    await using running = await Member.start({ dataDir: inFolder("running") });
    const inUse = await said("etcdutl", "get", running.dataDir, "any-key");
    const ctl = (...words: string[]) => said("etcdctl", `--endpoints=${running.endpoint}`, ...words);
    const [, lease] = (await ctl("lease", "grant", "300")).split(" ");
    await ctl("put", "leader", "a", `--lease=${lease}`);
    await ctl("snapshot", "save", inFolder("leased.db"));
    await ctl("put", "leader", "b");
    await running.stop();
    const start = ["snapshot", "restore", inFolder("leased.db"), "--data-dir", running.dataDir, "--replace"];
    const flags = ["--wal-dir", `${running.dataDir}/member/wal`, "--print-commands", "--any-machine"];
    const plan = (await run("etcdutl", [...start, ...flags])).stdout;
    const command = plan.trimEnd().split("\n").at(-1)!.split(" ").slice(1);
    const restored = await said("etcdutl", ...command);
    const dryRun = await said("etcdutl", ...command, "--dry-run");
    await (await Member.start({ dataDir: running.dataDir })).stop();
    const afterRun = await said("etcdutl", ...command, "--any-machine=false", "--name=default", "--dry-run");
    const nobody = ["--endpoints", `127.0.0.1:${await freePort()}`, "--command-timeout=50ms", "--interval=1ms"];

    const outputs: Record<string, string> = {
      ANY_MACHINE: await said("etcdutl", "snapshot", "restore", "--help"),
      RESTORED_FLAG: await said("etcdctl", "doctor", "--help"),
      STEPS: plan,
      MEMBERS: plan,
      CHECK: plan,
      COMMAND: plan,
      WAL_DIR: plan,
      DROP: plan,
      MEMBER: dryRun,
      RESTORED: dryRun,
      HAS_RUN: afterRun,
      IN_USE: inUse,
      OLD_DATA: restored,
      LEFT: restored,
      WAIT: await said("etcdctl", "doctor", "--restored=1:1", "-w=json", ...nobody),
    };
    const texts = [...fs.readFileSync(SCRIPT, "utf8").matchAll(/^readonly SAYS_(\w+)='(.*?)'/gm)];
    expect(texts.map(([, name]) => name)).toEqual(Object.keys(outputs));
    for (const [, name, text] of texts) expect(outputs[name!], name).toMatch(new RegExp(text!));
  });
});
