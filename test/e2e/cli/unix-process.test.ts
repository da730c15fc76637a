/** Signals, descriptors and the terminal. With ETCD_REAL_BIN, etcd's etcdctl passes the same tests. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { cleanEnvironment, Member, must, ourBin, realBin, temporaryFolder, until } from "../harness/processes.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";

const CONTAINER = ["--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"];
const hasContainers = spawnSync("unshare", [...CONTAINER, "true"]).status === 0;
const folder = temporaryFolder("process");
let member: Member;

beforeAll(async () => {
  member = await Member.start({ dataDir: path.join(folder.path, "data"), flags: ["--bcrypt-cost=4"] });
  await must("etcdctl", [`--endpoints=${member.endpoint}`, "put", "k", "v"]);
});

afterAll(async () => {
  await member?.kill();
  folder[Symbol.dispose]();
});

const childrenOf = (pid: number | undefined): number[] =>
  (fs.readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").match(/\d+/g) ?? []).map(Number);

describe.for([
  ["our etcdctl", ourBin],
  ["etcd's etcdctl", realBin],
] as const)("%s", ([, bin]) => {
  const test = it.skipIf(!bin || process.platform !== "linux");
  const env = () => cleanEnvironment({ ETCDCTL_ENDPOINTS: member.endpoint, PATH: `${bin}:${process.env["PATH"]}` });
  const shell = (script: string): string =>
    spawnSync("bash", ["-c", script], { cwd: folder.path, env: env(), encoding: "latin1" }).stdout;

  test("passes its inherited descriptors to a job, and no others", ({ skip }) => {
    const ofNode = shell(`node -p 'child_process.execSync("ls -l /proc/" + process.pid + "/fd").toString()'`);
    skip(bin === ourBin && ofNode.includes("/dev/urandom"), "this Node opens /dev/urandom, which looks inherited");
    const job = "bash -c 'echo three >&3; cat <&20; ls /proc/$$/fd; true'";
    const expected = shell(`${job} 3>&1 20< <(echo twenty)`);
    expect(expected).toMatch(/^three\ntwenty\n/);
    expect(shell(`etcdctl lock l -- ${job} 3>&1 20< <(echo twenty)`)).toBe(expected);
  });

  test("passes arguments and variables to a job byte for byte", () => {
    const job = `sh -c 'printf "%s|%s" "$1" "$V"' - $'a\\xff\\'b\\n'`;
    expect(shell(`V=$'\\xfe$x' etcdctl lock l -- ${job}`)).toBe("a\xff'b\n|\xfe$x");
  });

  test("lets a job inherit nohup", () => {
    expect(shell("nohup etcdctl lock l -- sh -c 'kill -HUP $$; echo alive'; true")).toBe("alive\n");
  });

  /** `job` prints its variable, and shows that it ignores SIGHUP. */
  const ODD_ENVIRONMENT = `my-job() { kill -HUP $$; printenv db.host; }; export -f my-job; trap '' HUP`;

  test("passes its whole environment to a job under nohup", () => {
    const start = `${ODD_ENVIRONMENT}; export SHELLOPTS; env db.host=there PS1=prompt`;
    const variablesOf = (line: string) =>
      shell(`${start} ${line}; true`)
        .split("\0")
        .filter((each) => !/^ETCD(_LOCK|TS)_/.test(each))
        .sort();
    expect(variablesOf("etcdctl lock l -- env -0")).toEqual(variablesOf("env -0"));
  });

  it.skipIf(!bin || !hasScript)("leaves a job its terminal and its functions if SIGHUP is ignored", async () => {
    const script = `${ODD_ENVIRONMENT}; env db.host=there etcdctl lock l -- bash -c 'test -t 1 && my-job'; exit $?`;
    const variables = { ETCDCTL_ENDPOINTS: member.endpoint, PATH: `${bin}:${process.env["PATH"]}` };
    const terminal = new Terminal(["bash", "-c", script], variables);
    expect([await terminal.end(), terminal.shown]).toEqual([0, expect.stringContaining("there")]);
  });

  test("under nohup, starts a job with long arguments, and exits with 1 for a missing one", () => {
    expect(shell("nohup etcdctl lock l -- sh -c 'echo $#' - $(seq 40000); true")).toBe("40000\n");
    expect(shell("nohup etcdctl lock l -- no-such-job; echo $?")).toBe("1\n");
  });

  test("ignores SIGUSR1 and SIGUSR2", () => {
    const job = "sh -c 'kill -USR1 $PPID; kill -USR2 $PPID; etcdctl get k'";
    expect(shell(`etcdctl lock l -- ${job} 2>&1; echo $?`)).toBe("k\nv\n0\n");
  });

  it.skipIf(!bin || !hasContainers).for([
    ["watch k --rev=1", "SIGTERM"],
    ["watch k --rev=1", "SIGHUP"],
    ["lock first", "SIGINT"],
    // It waits for the value on standard input.
    ["--debug put k", "SIGTERM"],
  ] as const)("as process 1, %s ends at %s", async ([line, signal]) => {
    const child = spawn("unshare", [...CONTAINER, "etcdctl", ...line.split(" ")], { env: env() });
    const closed = once(child, "close");
    const first = await until("it has started", () => childrenOf(child.pid)[0]);
    if (!line.includes("put")) await once(child.stdout, "data");
    // A signal that comes before the program's first instruction is dropped for every program.
    await until("it has ended", () => child.exitCode !== null || (process.kill(first, signal) && false), 30_000);
    expect((await closed)[0]).toBeTypeOf("number");
  });

  it.skipIf(!bin || !hasScript).for([
    ["Ctrl-U", "oops\x15secret", "secret"],
    ["Ctrl-W", "a-oops \x17secret", "a-secret"],
    ["Backspace and Tab", "ab\x7f\tc", "a\tc"],
    ["Ctrl-V", "a\x16\x15b", "a\x15b"],
  ])("edits a password with %s", async ([key, typed, password]) => {
    const name = `${key?.slice(0, 6)}-${bin === ourBin}`;
    const at = `--endpoints=${member.endpoint}`;
    const terminal = new Terminal([path.join(`${bin}`, "etcdctl"), at, "user", "add", name], {});
    // The prompt comes before the terminal is switched, and until then the terminal edits the line itself.
    await terminal.waitFor("Password of");
    if (bin === ourBin) await until("the terminal is raw", () => terminal.settings().includes("-icanon"));
    await terminal.answer("Password of", `${typed}\r${typed}\r`);
    expect(await terminal.end(), terminal.shown).toBe(0);
    await must("etcdctl", [at, "user", "add", `root:top`]);
    await must("etcdctl", [at, "auth", "enable"]);
    try {
      await must("etcdctl", [at, `--user=${name}:${password}`, "user", "get", name]);
    } finally {
      await must("etcdctl", [at, "--user=root:top", "auth", "disable"]);
      await must("etcdctl", [at, "user", "delete", "root"]);
    }
  });
});
