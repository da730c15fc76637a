/** `etcdctl lock` with real processes. The member is etcd's if there is one. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { type Client, connect } from "@etcd-ts/client";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { Member, ourBin, realBin, run, temporaryFolder, until } from "../harness/processes.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";
import { TestCluster } from "../harness/test-cluster.ts";

const folder = temporaryFolder("stop-on-loss");
let member: Member;
let client: Client;

beforeAll(async () => {
  member = await Member.start({ bin: realBin ?? ourBin, dataDir: `${folder.path}/data` });
  client = await connect({ endpoints: member.endpoint });
});

afterAll(async () => {
  client?.close();
  await member?.kill();
  folder[Symbol.dispose]();
});

const words = (name: string, script: string, ttl = 60) => [
  `--endpoints=${member.endpoint}`,
  "lock",
  `--ttl=${ttl}`,
  name,
  "--",
  "sh",
  "-c",
  script,
];
/** Resolves only when no process has the output open any more. */
const lock = (...args: Parameters<typeof words>) => run("etcdctl", words(...args), { cwd: folder.path });
const untilFile = (name: string) => until(`${name} exists`, () => fs.existsSync(`${folder.path}/${name}`));
const keys = async (name: string) => (await client.kv.get(`${name}/`, { prefix: true })).kvs;

it("a command that ends by itself keeps its exit code, and the lock is released", async () => {
  expect(await lock("plain", "echo done; exit 7")).toMatchObject({ code: 7, stdout: "done\n" });
  expect(await keys("plain")).toEqual([]);
});

it("a revoked lease stops the command and its children, and is an error although the command exits with 0", async () => {
  const ended = lock("revoked", "(sleep 999 &); sleep 999 & trap 'echo cleaned; exit 0' TERM; : > revoked; wait");
  await untilFile("revoked");
  await client.lease.revoke((await keys("revoked"))[0]?.lease ?? 1n);
  expect(await ended).toMatchObject({
    code: 1,
    stdout: "cleaned\n",
    stderr: expect.stringContaining("was lost, so the command was stopped with SIGTERM"),
  });
});

it("--stop-on-loss=false leaves the command running, and the loss is still an error", async () => {
  const script = `${ourBin}/etcdctl --endpoints=${member.endpoint} del "$ETCD_LOCK_KEY"; ${ourBin}/etcdctl --endpoints=${member.endpoint} put after 1`;
  expect(
    await run("etcdctl", ["lock", "--stop-on-loss=false", ...words("left", script).toSpliced(1, 1)]),
  ).toMatchObject({
    code: 1,
    stdout: "1\nOK\n",
    stderr: expect.stringContaining("was lost while the command ran"),
  });
});

it.each([
  ["lock held", 'Error: the lock "held" was lost.'],
  ["elect held me", 'Error: the leadership of "held" was lost.'],
])("%s ends when its key is deleted", async (line, text) => {
  const holder = spawn(`${ourBin}/etcdctl`, [`--endpoints=${member.endpoint}`, ...line.split(" ")]);
  onTestFinished(() => void holder.kill());
  const ended = Promise.all([once(holder, "exit"), once(holder.stderr, "data")]);
  await once(holder.stdout, "data");
  await client.kv.delete("held/", { prefix: true });
  const [[code], [error]] = await ended;
  expect([code, String(error)]).toEqual([1, expect.stringContaining(text)]);
});

it.runIf(hasScript && process.platform === "linux")("a job in the background does not read the terminal", async () => {
  const job = `${ourBin}/etcdctl --endpoints=${member.endpoint} lock background -- sh -c 'cat; echo finished'`;
  const terminal = new Terminal(["bash", "-c", `set -m; ${job} & wait $!`], {});
  expect([await terminal.end(), terminal.shown]).toEqual([0, expect.stringContaining("finished")]);
});

it.each(["TERM", "HUP"])("SIG%s for the tool ends a shell's child, which cleans up under the lock", async (name) => {
  const get = `${ourBin}/etcdctl --endpoints=${member.endpoint} get --prefix --keys-only ${name}/`;
  const { stdout } = await lock(name, `(sleep 999 & trap '${get}' TERM; kill -${name} $PPID; wait); :`);
  expect(stdout).toContain(`${name}/`);
  expect(await keys(name)).toEqual([]);
});

it("SIGINT for the tool alone reaches the command, and no background child outlives the lock", async () => {
  const ended = await lock("alone", "sleep 999 & trap 'exit 9' INT; kill -INT $PPID; wait");
  expect(ended.code).toBe(9);
});

it.runIf(hasScript)("a signal for all processes is not repeated, so the command can clean up", async () => {
  // The terminal gives the tool a process group of its own.
  const terminal = new Terminal(
    [`${ourBin}/etcdctl`, ...words("group", "trap 'trap - TERM; sleep 1 && exit 9' TERM; kill -TERM 0")],
    {},
  );
  expect(await terminal.end()).toBe(9);
});

it.runIf(hasScript)("typed input and Ctrl-C reach the command", async () => {
  const script = "trap 'exit 9' INT; echo ready; read a; read b </dev/tty; echo got $a $b; while :; do sleep 1; done";
  const terminal = new Terminal([`${ourBin}/etcdctl`, ...words("typed", script)], {});
  await terminal.answer("ready", "one\ntwo\n");
  await terminal.answer("got one two", "\x03");
  expect(await terminal.end()).toBe(9);
  expect(await keys("typed")).toEqual([]);
});

it("a command that ignores SIGTERM is killed while its member is frozen", async () => {
  const ended = lock("frozen", "trap '' TERM; : > frozen; sleep 999; :", 5);
  await untilFile("frozen");
  member.process.kill("SIGSTOP");
  onTestFinished(() => void member.process.kill("SIGCONT"));
  expect(await ended).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("could not be renewed in time, so the command was stopped with SIGKILL"),
  });
});

it("a command outlasts the member at its only endpoint", async () => {
  await using cluster = await TestCluster.start({ bins: Array(3).fill(realBin ?? ourBin) });
  const leader = await cluster.leader();
  const [own, other] = cluster.slots.filter((slot) => slot !== leader);
  const script = ": > own-started; until [ -e own-stopped ]; do sleep 0.1; done";
  const ended = run("etcdctl", words("own", script).with(0, `--endpoints=${own!.endpoint}`), { cwd: folder.path });
  await untilFile("own-started");
  await cluster.kill(own!);
  await using rest = await connect({ endpoints: other!.endpoint });
  fs.writeFileSync(`${folder.path}/own-stopped`, "");
  expect(await ended).toMatchObject({ code: 0 });
  expect((await rest.kv.get("own/", { prefix: true })).kvs).toEqual([]);
});
