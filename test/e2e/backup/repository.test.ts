/** Continuous backup of one member into a directory: times, gaps, damage, encryption, pruning, and bringing keys back. */
import fs from "node:fs";
import path from "node:path";
import { type Client, connect } from "@etcd-ts/client";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { afterAll, beforeAll, expect, it } from "vitest";
import { freePort, httpGet, Member, must, run, temporaryFolder, until } from "../harness/processes.ts";
import { Backup, exported, rangesOf, segmentsOf, storedRevision, tools } from "./harness.ts";

const folder = temporaryFolder("backup");
const inFolder = (name: string) => path.join(folder.path, name);
let member: Member;
let client: Client;

beforeAll(async () => {
  member = await Member.start({ dataDir: inFolder("data"), flags: ["--bcrypt-cost=4"] });
  client = await connect({ endpoints: member.endpoint });
});

afterAll(async () => {
  client?.close();
  await member?.kill();
  folder[Symbol.dispose]();
});

const ctl = (...args: string[]) => run("etcdctl", ["--endpoints", member.endpoint, ...args], { bin: tools });
const utl = (...args: string[]) => run("etcdutl", args, { bin: tools });
const put = async (key: string, value: string) => (await client.put(key, value)).modRevision;
const follow = (repository: string, ...args: string[]) =>
  new Backup([repository, "--endpoints", member.endpoint, "--flush-interval=50ms", ...args]);
const stores = (repository: string, revision: number) =>
  until(`revision ${revision} is stored`, () => storedRevision(repository) >= revision);

async function runOnce(repository: string, ...args: string[]): Promise<string> {
  const { code, stderr } = await ctl("backup", "run", repository, "--once", ...args);
  expect(code, stderr).toBe(0);
  return stderr;
}

/** Returns a time after everything that the backup has stored, once the clock has passed it. */
async function markTime(): Promise<string> {
  const ms = Date.now() + 1;
  await until("the clock moves on", () => Date.now() > ms);
  return new Date(ms).toISOString();
}

it("a namespace that was deleted and compacted away is found with history, and brought back with revert", async () => {
  const repository = inFolder("namespace");
  await put("/registry/namespaces/shop", "namespace");
  await using backup = follow(repository);
  await backup.logs("saved the base");
  await stores(repository, await put("/registry/pods/shop/web", "pod"));
  const before = await markTime();
  await client.deleteAll("/registry/");
  const revision = await put("/registry/pods/shop/later", "pod");
  await stores(repository, revision);
  await client.kv.compact(revision, { physical: true });

  const { stdout } = await utl("history", repository, "--prefix", "/registry/namespaces/", "--deletions");
  expect(stdout).toMatch(new RegExp(`^\\S+ \\S+ \\S+  ${revision - 1}  DELETE  /registry/namespaces/shop\n$`));
  const args = ["revert", "--prefix", "/registry/", "--from", repository, "--to-time", before];
  expect((await ctl(...args, "--dry-run")).stderr).toContain("This would put 2 keys and delete 1 key.");
  expect((await ctl(...args, "--delete")).stderr).toContain(`Using revision ${revision - 2} of`);
  expect(Object.fromEntries(await client.getAll("/registry/").strings())).toEqual({
    "/registry/namespaces/shop": "namespace",
    "/registry/pods/shop/web": "pod",
  });
});

it("a restore from a repository writes the same database as one from its whole snapshot", async () => {
  const repository = inFolder("same");
  for (const key of ["kept", "changed", "changed", "deleted", "again", "last/a"]) await put(`/same/${key}`, "base");
  await runOnce(repository);
  for (const key of ["deleted", "again"]) await client.deleteAll(`/same/${key}`);
  for (const key of ["changed", "changed", "again", "last/b"]) await put(`/same/${key}`, "later");
  await client.deleteAll("/same/last/");
  await runOnce(repository);
  await client.deleteAll("/same/");
  const snapshot = inFolder("same.db");
  await must("etcdutl", ["snapshot", "save", snapshot, "--from", repository], { bin: tools });

  for (const bump of [0, 9]) {
    const restored = async (source: string): Promise<Buffer> => {
      const dataDir = `${source}-${bump}`;
      const flags = ["--replace", "--data-dir", dataDir, `--bump-revision=${bump}`, "--initial-cluster-token=t"];
      await must("etcdutl", ["snapshot", "restore", source, ...flags], { bin: tools });
      return fs.readFileSync(path.join(dataDir, "member/snap/db"));
    };
    expect((await restored(repository)).equals(await restored(snapshot))).toBe(true);
  }
});

it("history prints one line for each change with --oneline, and needs no temporary folder", async () => {
  const repository = inFolder("lines");
  await put("/lines", '{"host": "db1"}');
  await runOnce(repository);
  await put("/lines", '{"host": "db2"}');
  await put("/lines", '{"host": "db3"}');
  await runOnce(repository);
  await client.delete("/lines");
  expect((await utl("history", repository, "/lines", "--oneline")).stdout).toMatch(/^(.* PUT +\/lines .*\n){2}$/);
  const without = await run("etcdutl", ["history", repository, "/lines"], {
    bin: tools,
    env: { TMPDIR: inFolder("none") },
  });
  expect(without).toMatchObject({ code: 0, stdout: expect.stringContaining('+ host: "db3"') });
});

it("a second writer is refused, a new user causes a new base, and the metrics show the state", async () => {
  const repository = inFolder("writers");
  const address = `127.0.0.1:${await freePort()}`;
  await using backup = follow(repository, "--listen-metrics", address);
  await backup.logs("saved the base");
  const second = await ctl("backup", "run", repository);
  expect([second.code, second.stderr]).toEqual([1, expect.stringContaining(`(process ${backup.process.pid} on `)]);
  await client.auth.userAdd("new", "secret");
  await backup.logs("users or roles have changed");
  const metrics = await httpGet(`http://${address}/metrics`);
  expect(metrics).toContain(`\netcd_backup_revision ${storedRevision(repository)}\n`);
  expect(metrics).toMatch(/\netcd_backup_last_good_age_seconds [\d.]+\n/);
});

it("a repository that is away for a while gets every change, and nothing is written in its place", async () => {
  const repository = inFolder("away");
  await using backup = follow(repository);
  await backup.logs("saved the base");
  fs.renameSync(repository, `${repository}.unmounted`);
  const revision = await put("/away", "meanwhile");
  await backup.logs("warning: ");
  expect(fs.existsSync(repository)).toBe(false);
  fs.renameSync(`${repository}.unmounted`, repository);
  await stores(repository, revision);
  expect(await exported([repository, "/away"])).toEqual({ "/away": "meanwhile" });
  expect(await rangesOf(repository)).toHaveLength(1);
});

it("a time while no backup ran, and a revision that compaction has taken, are refused with the nearest ones", async () => {
  const repository = inFolder("gaps");
  await runOnce(repository);
  const late = await put("/gap", "late");
  const between = await markTime();
  await runOnce(repository);
  const lost = await put("/gap", "lost");
  const kept = await put("/gap", "kept");
  await client.kv.compact(kept);
  expect(await runOnce(repository)).toContain(`gap after revision ${late}: the cluster has compacted`);

  const [first, second] = await rangesOf(repository);
  expect([first?.lastRevision, first?.times.length, second?.firstRevision]).toEqual([late, 2, kept]);
  expect(first?.gapAfter).toContain("compacted");
  expect((await utl("get", repository, "/gap", "--to-time", between)).stderr).toMatch(
    /^Error: .* is not in .*; the nearest that can be restored are '.*' and '.*'\n$/,
  );
  expect((await utl("get", repository, "/gap", `--to-revision=${lost}`)).stderr).toContain(
    `are revision ${late} and revision ${kept}\n`,
  );
  expect(await exported([repository, "/gap", `--to-revision=${late}`])).toEqual({ "/gap": "late" });
});

it("a restored cluster begins a new chain, even with the same ID and a higher revision", async () => {
  const repository = inFolder("restored");
  const endpoints = async (dataDir: string, values: string[]) => {
    await using other = await Member.start({ dataDir: inFolder(dataDir) });
    await using writer = await connect({ endpoints: other.endpoint });
    const once = () =>
      run("etcdctl", ["--endpoints", other.endpoint, "backup", "run", repository, "--once"], { bin: tools });
    if (!fs.existsSync(repository)) await once();
    for (const value of values) await writer.put("k", value);
    return (await once()).stderr;
  };
  await endpoints("original", ["1", "2"]);
  expect(await endpoints("other", ["1", "other", "3"])).toContain("another history at revision 3");
  expect(await exported([repository])).toEqual({ k: "3" });
  expect(await exported([repository, "--to-revision=3"])).toEqual({ k: "2" });
});

it("a damaged, missing or foreign segment is named with the last moment before it, and nothing is restored", async () => {
  const [repository, other] = [inFolder("damage"), inFolder("damage-other")];
  const good = await put("/damage", "good");
  for (const each of [repository, other]) await runOnce(each);
  await put("/damage", "later");
  for (const each of [repository, other]) await runOnce(each);
  const withChange = (each: string) => segmentsOf(each).find((name) => name.includes(`-r${good}-${good + 1}-`))!;
  const segment = withChange(repository);
  const intact = fs.readFileSync(segment);
  const harms: [string, () => void][] = [
    ["is damaged: wrong checksum", () => fs.writeFileSync(segment, Buffer.from(intact).fill("x", 40, 41))],
    ["is damaged: the frame at byte 0 is cut off", () => fs.truncateSync(segment, 50)],
    ["belongs to another repository", () => fs.copyFileSync(withChange(other), segment)],
    ["is missing", () => fs.rmSync(segment)],
  ];
  for (const [problem, harm] of harms) {
    harm();
    const { code, stderr } = await utl("snapshot", "restore", repository, "--data-dir", inFolder("never"));
    expect([code, stderr.split("\n").length, fs.existsSync(inFolder("never"))]).toEqual([1, 2, false]);
    expect(stderr).toContain(segment.replace(/(changes-\d+)-.*/, "$1"));
    expect(stderr).toMatch(new RegExp(`${problem}.*restore point before it is revision ${good} `));
    const verified = await ctl("backup", "verify", repository);
    expect([verified.code === 0, verified.stdout]).toEqual([false, expect.stringContaining(problem)]);
  }
  expect(await exported([repository, "/damage", `--to-revision=${good}`])).toEqual({ "/damage": "good" });
});

it("prune keeps what its bases need, and a damaged base is replaced by the one before it", async () => {
  const repository = inFolder("prune");
  const revisions: number[] = [];
  for (const value of ["1", "2", "3"]) {
    await runOnce(repository, ...(revisions.length > 0 ? ["--base-interval=1ms"] : []));
    revisions.push(await put("/prune", value));
    await runOnce(repository);
  }
  const before = segmentsOf(repository);
  expect((await ctl("backup", "prune", repository, "--keep-last=2", "--dry-run")).stdout).toContain(
    "Would remove 1 of 3",
  );
  expect(segmentsOf(repository)).toEqual(before);
  expect((await ctl("backup", "prune", repository, "--keep-last=2")).stdout).toContain("Removed 1 of 3");
  expect(segmentsOf(repository).length).toBeLessThan(before.length);
  expect((await ctl("backup", "verify", repository)).code).toBe(0);
  const [range] = await rangesOf(repository);
  expect([range?.firstRevision, range?.lastRevision]).toEqual([revisions[0], revisions[2]]);

  fs.truncateSync(path.join(repository, range!.bases[1]!.object), 100);
  const { stdout, stderr } = await utl("get", repository, "/prune", "--print-value-only");
  expect([stdout, stderr]).toEqual(["3\n", expect.stringMatching(/^Warning: .* is damaged: .*; using the base of /)]);
});

it("an encrypted repository is written without the secret key, and read only with it", async () => {
  const repository = inFolder("encrypted");
  const [identity, wrong] = [await generateX25519Identity(), await generateX25519Identity()];
  fs.writeFileSync(inFolder("key.txt"), `\ufeff# saved on Windows\r\n${identity}\r\n`);
  fs.writeFileSync(inFolder("wrong.txt"), wrong);
  await runOnce(repository, "--recipient", await identityToRecipient(identity));
  await put("/secret", "value");
  await runOnce(repository);
  const [range] = await rangesOf(repository);
  expect(fs.readFileSync(path.join(repository, range!.bases[0]!.object), "latin1")).toMatch(/^age-encryption.org/);
  expect(fs.readFileSync(segmentsOf(repository).at(-1)!, "latin1")).toContain("age-encryption.org");
  expect(await exported([repository, "/secret", "--identity", inFolder("key.txt")])).toEqual({ "/secret": "value" });
  await must("etcdctl", ["backup", "verify", repository, "--identity", inFolder("key.txt")], { bin: tools });
  expect((await utl("export", repository)).stderr).toContain("is encrypted: give its private key with --identity");
  expect((await utl("export", repository, "--identity", inFolder("wrong.txt"))).stderr).toContain("has the wrong key");
  const changed = await ctl("backup", "run", repository, "--once", "--recipient", await identityToRecipient(wrong));
  expect(changed.stderr).toContain("other keys need a new repository");
});

it("a directory with other files, and a repository of a later format, are refused and left as they are", async () => {
  const place = inFolder("foreign");
  fs.mkdirSync(place);
  fs.writeFileSync(path.join(place, "notes.txt"), "");
  expect((await ctl("backup", "run", place, "--once")).stderr).toContain("neither empty nor a backup repository");
  fs.writeFileSync(path.join(place, "repository.json"), '{"format":2}');
  expect((await ctl("backup", "run", place, "--once")).stderr).toContain("written by a later release");
  expect(fs.readdirSync(place).sort()).toEqual(["notes.txt", "repository.json"]);
});
