/** What ordinary life does to a backup: lost bases, a cluster that is away or restored, a full disk, a new password. */
import fs from "node:fs";
import path from "node:path";
import { type Client, connect } from "@etcd-ts/client";
import { afterAll, beforeAll, expect, it } from "vitest";
import { freePort, httpRequest, Member, must, realBin, run, temporaryFolder } from "../harness/processes.ts";
import { Backup, exported, rangesOf, ShiftedClock, segmentsOf, tools } from "./harness.ts";

const folder = temporaryFolder("backup-mishaps");
const inFolder = (name: string) => path.join(folder.path, name);
let member: Member;
let client: Client;

beforeAll(async () => {
  member = await Member.start({ dataDir: inFolder("data") });
  client = await connect({ endpoints: member.endpoint });
});

afterAll(async () => {
  client?.close();
  await member?.kill();
  folder[Symbol.dispose]();
});

const backup = (...args: string[]) => run("etcdctl", ["backup", ...args], { bin: tools });
const utl = (...args: string[]) => run("etcdutl", args, { bin: tools });
const put = async (value: string) => (await client.put("k", value)).modRevision;

async function runOnce(repository: string, { endpoint } = member, ...args: string[]): Promise<string> {
  const { code, stderr } = await backup("run", repository, "--once", "--endpoints", endpoint, ...args);
  expect(code, stderr).toBe(0);
  return stderr;
}

/** Makes a repository with this many bases, and returns the paths of their snapshots. */
async function withBases(repository: string, count: number): Promise<string[]> {
  for (let at = 0; at < count; at++) {
    await put(`base ${at}`);
    await runOnce(repository, member, "--base-interval=1ms");
  }
  return (await rangesOf(repository))[0]!.bases.map(({ object }) => path.join(repository, object));
}

const descriptionOf = (snapshot: string) => snapshot.replace(/db\.gz$/, "json");

it("when the newest chain has lost its base or its folder, the chain before it is not taken for the latest", async () => {
  const repository = inFolder("newest");
  const old = await put("old");
  await runOnce(repository);
  await put("compacted");
  await client.kv.compact(await put("new"));
  await runOnce(repository);
  const snapshot = path.join(repository, (await rangesOf(repository))[1]!.bases[0]!.object);
  const problem = `${repository}/chain-0002 has no complete base`;
  for (const lost of [descriptionOf(snapshot), path.dirname(snapshot)]) {
    fs.rmSync(lost, { recursive: true });
    const { code, stderr } = await utl("export", repository);
    expect([code, stderr]).toEqual([1, expect.stringContaining(`Error: ${problem}`)]);
    expect(stderr).toContain(`restore point before it is revision ${old} `);
    for (const command of ["verify", "list"]) {
      const { code, stdout } = await backup(command, repository);
      expect([code === 0, stdout]).toEqual([false, expect.stringContaining(problem)]);
    }
  }
  expect((await utl("history", repository, "k")).stderr).toContain(`Warning: ${problem}`);
  expect(await exported([repository, `--to-revision=${old}`])).toEqual({ k: "old" });
});

it("verify notices that the description of a chain's first base is lost", async () => {
  const repository = inFolder("first");
  const [first] = await withBases(repository, 2);
  fs.rmSync(descriptionOf(first!));
  const { code, stdout } = await backup("verify", repository);
  expect([code, stdout]).toEqual([20, expect.stringContaining("chain-0001 has lost a base, so its revisions before")]);
});

it.skipIf(!realBin).each([
  ["key", "\n\x08/damaged", "is damaged: ", "nothing before the next base"],
  ["role", "\n\x07damaged", "is damaged, and etcd would not start", "Choose an earlier restore point"],
])("verify names a base that has a damaged %s, and a restore refuses it", async (kind, start, problem, advice) => {
  const repository = inFolder(`damaged-${kind}`);
  const flags = ["--heartbeat-interval=10", "--election-timeout=50"];
  await using source = await Member.start({ bin: realBin as string, dataDir: `${repository}.etcd`, flags });
  const post = (call: string, request: object) =>
    httpRequest(`${source.clientUrl}/v3/${call}`, { method: "POST", timeout: 60_000 }, JSON.stringify(request));
  // etcd would die at a read of the damaged key, so that is deleted.
  await post("kv/put", { key: btoa("/damaged") });
  await post("kv/deleterange", { key: btoa("/damaged") });
  await post("kv/put", { key: btoa("/later") });
  await post("auth/role/add", { name: "damaged" });
  await post("auth/user/add", { name: "u", options: { no_password: true } });
  await post("auth/user/grant", { user: "u", role: "damaged" });
  // This call commits the backend.
  await post("maintenance/hash", {});
  await using database = await fs.promises.open(path.join(source.dataDir, "member/snap/db"), "r+");
  for (const { index } of (await database.readFile("latin1")).matchAll(new RegExp(start, "g")))
    await database.write(Buffer.of(kind === "key" ? 0x0f : 0x02), 0, 1, index);
  await runOnce(repository, source);

  const base = path.join(repository, (await rangesOf(repository))[0]!.bases[0]!.object);
  const verified = await backup("verify", repository);
  expect(verified).toMatchObject({ code: 20, stdout: expect.stringContaining(`${base} ${problem}`) });
  const restored = await utl("snapshot", "restore", repository, `--data-dir=${repository}.restored`);
  expect(restored).toMatchObject({ code: 1, stderr: expect.stringContaining(advice) });
});

it("a base without its whole snapshot is named by list, is not kept in place of a good one, and is replaced", async () => {
  const repository = inFolder("snapshot");
  const [good, lost] = (await withBases(repository, 2)) as [string, string];
  fs.truncateSync(lost, 100);
  const listed = await backup("list", repository);
  expect([listed.code, listed.stderr]).toEqual([1, expect.stringContaining(`${lost} is damaged: it has 100 bytes`)]);
  fs.rmSync(lost);
  const pruned = await backup("prune", repository, "--keep-last=1");
  expect([pruned.code, fs.existsSync(good)]).toEqual([1, true]);
  expect(pruned.stderr).toContain(`${lost} is missing; nothing was removed`);
  expect(await runOnce(repository)).toContain("saved the base");
  expect((await backup("prune", repository, "--keep-last=1")).code).toBe(0);
  expect((await backup("verify", repository)).code).toBe(0);
});

it.each([1, 2])("prune --keep-last=%i removes nothing for a damaged base of the right size", async (count) => {
  const repository = inFolder(`overwritten-${count}`);
  const snapshots = await withBases(repository, count + 1);
  const damaged = snapshots[1]!;
  fs.writeFileSync(damaged, fs.readFileSync(damaged).fill("harm", 100, 104));
  const { code, stderr } = await backup("prune", repository, `--keep-last=${count}`);
  expect([code, snapshots.every((each) => fs.existsSync(each))]).toEqual([1, true]);
  expect(stderr).toContain(`${damaged} is damaged: its checksum does not match; `);
  fs.rmSync(descriptionOf(damaged));
  expect((await backup("prune", repository, `--keep-last=${count}`)).code).toBe(0);
  expect(await exported([repository])).toEqual({ k: `base ${count}` });
});

it("prune frees the space of snapshots before it writes anything", async () => {
  const location = inFolder("full");
  const clock = new ShiftedClock(folder.path);
  // The first of a month, so that the last three bases are in one month.
  clock.step(new Date(2025, 0, 1, 12).getTime() - Date.now());
  for (const days of [0, 40, 0, 3]) {
    clock.step(days * 86_400_000);
    await put(`after ${days} days`);
    const args = ["backup", "run", location, "--once", "--endpoints", member.endpoint, "--base-interval=1ms"];
    await must("etcdctl", args, { bin: tools, env: clock.env });
  }
  const snapshots = (await rangesOf(location))[0]!.bases.map(({ object }) => path.join(location, object));
  // Every write goes through this folder, and so fails.
  const unfinished = path.join(location, ".unfinished");
  fs.rmSync(unfinished, { recursive: true });
  fs.writeFileSync(unfinished, "");
  expect((await backup("prune", location, "--keep-monthly=3")).stderr).toMatch(/^Error: cannot write .*pruned-/);
  expect([0, 1, 3].map((at) => fs.existsSync(snapshots[at]!))).toEqual([true, false, true]);
  expect((await backup("verify", location)).code).toBe(0);
});

it("a restored cluster is noticed although its last change is the one that the backup has", async () => {
  const repository = inFolder("heartbeat");
  const ports = { clientPort: await freePort(), peerPort: await freePort() };
  for (const value of ["original", "restored"]) {
    await using other = await Member.start({ dataDir: inFolder(value), ...ports });
    await using writer = await connect({ endpoints: other.endpoint });
    await writer.put("config", value);
    await writer.put("heartbeat", "alive");
    expect(await runOnce(repository, other)).toContain(value === "original" ? "the first backup" : "another history");
  }
  expect(await exported([repository])).toEqual({ config: "restored", heartbeat: "alive" });
});

it("a cluster that does not answer is named with the cause", async () => {
  const endpoint = `127.0.0.1:${await freePort()}`;
  const flags = ["--once", "--endpoints", endpoint, "--flush-interval=50ms", "--command-timeout=1s"];
  for (const login of [[], ["--user=root:secret"]]) {
    const { code, stderr } = await backup("run", inFolder("unreachable"), ...flags, ...login);
    expect(code).not.toBe(0);
    expect(stderr).toMatch(new RegExp(`^Error: .*no answer from ${endpoint}: connect ECONNREFUSED ${endpoint}\n`));
  }
});

it("a backup with a password waits for a cluster that is down, and ends if the password is wrong", async () => {
  const place = { dataDir: inFolder("early"), clientPort: await freePort(), peerPort: await freePort() };
  await using before = await Member.start({ ...place, flags: ["--bcrypt-cost=4"] });
  for (const line of ["user add root:secret", "auth enable"])
    await must("etcdctl", [`--endpoints=${before.endpoint}`, ...line.split(" ")]);
  await before.stop();

  const start = (name: string, password: string) =>
    new Backup([inFolder(name), `--endpoints=${before.endpoint}`, `--user=root:${password}`]);
  await using right = start("early-right", "secret");
  await using wrong = start("early-wrong", "mistyped");
  await using stopped = start("early-stopped", "secret");
  for (const each of [right, wrong, stopped]) await each.logs(`warning: no answer from ${before.endpoint}`);
  expect([await stopped.end("SIGTERM"), stopped.log]).toEqual([5, expect.stringContaining("stopped before")]);

  await using _again = await Member.start(place);
  await right.logs("saved the base");
  await wrong.logs("Error: etcdserver: authentication failed");
  const login = [`--endpoints=${before.endpoint}`, "--user=root:mistyped", "--dial-timeout=1m"];
  expect((await backup("run", inFolder("never"), ...login)).stderr).toContain("authentication failed");
  expect(fs.existsSync(inFolder("never"))).toBe(false);
});

it("a running backup says what it needs once authentication is on, and ends in order while the cluster is down", async () => {
  await using other = await Member.start({ dataDir: inFolder("auth"), flags: ["--bcrypt-cost=4"] });
  await using admin = await connect({ endpoints: other.endpoint });
  await using running = new Backup([inFolder("running"), "--endpoints", other.endpoint, "--flush-interval=50ms"]);
  await running.logs("saved the base");
  await admin.auth.userAdd("root", "secret");
  await admin.auth.userGrantRole("root", "root");
  await admin.auth.enable();
  await running.logs("user name is empty; a backup needs a user with the role root");
  await other.kill();
  expect(await running.end("SIGTERM"), running.log).toBe(0);
});

it("a change from an outage has no exact time, and a query for that period finds it", async () => {
  const [repository, clock] = [inFolder("outage"), new ShiftedClock(fs.mkdtempSync(inFolder("clock")))];
  await client.put("outage/a", "before");
  clock.step(-6 * 3_600_000);
  await must("etcdctl", ["backup", "run", repository, "--once", "--endpoints", member.endpoint], {
    bin: tools,
    env: clock.env,
  });
  const { modRevision } = await client.put("outage/a", "meanwhile");
  await client.delete("outage/a");
  await runOnce(repository);
  const during = ["outage/a", "--since=5h", "--until=1h"];
  const ctl = (...args: string[]) => must("etcdctl", [...args, "--from", repository], { bin: tools });
  const { stdout } = await utl("history", repository, ...during);
  expect(stdout).toMatch(/"meanwhile" {2}\(made between .* and /);
  expect(await ctl("history", ...during)).toMatch(/^revision \d+ between .* and /);
  expect(await ctl("deletions", "outage/")).toMatch(/^revision \d+ between .* and /);
  const [line = ""] = (await utl("history", repository, ...during, "-w", "json")).stdout.split("\n");
  const { time, earliestTime } = JSON.parse(line);
  expect(Math.round((Date.parse(time) - Date.parse(earliestTime)) / 3_600_000)).toBe(6);
  expect((await utl("history", repository, "outage/a", "--until=7h")).stdout).toBe("");
  const restored = await utl("export", repository, `--to-revision=${modRevision}`);
  expect(restored.stderr).toMatch(/^Using revision \d+ of .*, made between .* and /);
});

it("after a kill, the warning about changed users covers every revision since their last check", async () => {
  const repository = inFolder("killed");
  await runOnce(repository);
  const lock = () => path.join(repository, "writers", fs.readdirSync(path.join(repository, "writers")).at(-1)!);
  const state = fs.readFileSync(lock());
  const between = await put("before the last frame");
  await put("in the last frame");
  await runOnce(repository);
  // A writer that is killed leaves frames that are newer than its state.
  fs.writeFileSync(lock(), state);
  await client.auth.userAdd("after-kill", "password");
  await runOnce(repository);
  expect((await utl("export", repository, `--to-revision=${between}`)).stderr).toContain(
    "users or roles changed between",
  );
});

it("a damaged repository.json or old description stops neither the backup, nor prune, nor the latest restore", async () => {
  const repository = inFolder("unreadable");
  const [oldest] = await withBases(repository, 3);
  for (const file of [descriptionOf(oldest!), path.join(repository, "repository.json")]) fs.writeFileSync(file, "{");
  expect(await exported([repository])).toMatchObject({ k: "base 2" });
  expect(await runOnce(repository, member, "--base-interval=1ms")).toContain("repository.json is damaged");
  expect((await backup("prune", repository, "--keep-last=2")).code).toBe(0);
  expect((await backup("verify", repository)).stdout).toMatch(/clean\n$/);
});

it("an empty segment after the newest base fails the status, until the next run has saved a base", async () => {
  const repository = inFolder("empty-segment");
  await runOnce(repository);
  for (const value of ["one", "two"]) {
    await put(value);
    await runOnce(repository);
  }
  fs.truncateSync(segmentsOf(repository).at(-2)!);
  expect((await backup("status", repository)).stdout).toMatch(/^FAILED: .* it is empty/);
  expect(await runOnce(repository)).toContain("it is empty; saving a new base");
  expect((await backup("status", repository)).stdout).toMatch(/^OK/);
});

it("a scheduled verification that finds a damaged segment after the newest base causes a new base", async () => {
  const repository = inFolder("flipped-segment");
  await runOnce(repository);
  for (const value of ["one", "two"]) {
    await put(value);
    await runOnce(repository);
  }
  const damaged = segmentsOf(repository).at(-2)!;
  fs.writeFileSync(damaged, fs.readFileSync(damaged).fill("harm", 100, 104));
  await using running = new Backup([repository, "--endpoints", member.endpoint, "--verify-interval=1h"]);
  await running.logs("saved the base");
  expect(await exported([repository])).toMatchObject({ k: "two" });
});
