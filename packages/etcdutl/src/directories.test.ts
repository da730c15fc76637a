import fs from "node:fs";
import path from "node:path";
import { gzipSync } from "node:zlib";
import { expect, it } from "vitest";
import { tarOf } from "./testing/archives.ts";
import { run, temporaryFolder, writeSnapshot } from "./testing/harness.ts";

const SEGMENT = "0000000000000000-0000000000000000.wal";
const CLUSTER = "a=http://h:1,b=http://h:2";

function setUp(...dirs: string[]) {
  const folder = temporaryFolder();
  const at = (name: string) => path.join(folder, name);
  writeSnapshot(at("s.db"), 10);
  for (const dir of dirs) fs.mkdirSync(at(dir), { recursive: true });
  const restore = (dataDir: string, ...more: string[]) =>
    run(["snapshot", "restore", at("s.db"), "--data-dir", at(dataDir), ...more]);
  return { at, restore };
}

it.each<[string, string[], string, string, [string, string]?]>([
  ["lost+found in both", ["d/lost+found", "w/lost+found"], "d", "w"],
  ["other files in the log directory", ["w/backups", "w.tmp"], "d", "w"],
  ["the log inside the data directory", ["d/logs/wal/lost+found"], "d", "d/logs/wal"],
  ["the data inside the log directory", [], "w/d", "w"],
  ["one directory for both", ["d"], "d", "d"],
  ["the default log directory by name", [], "d", "d/member/wal"],
  ["a disk at member/wal", ["d/member/wal/lost+found"], "d", ""],
  ["a link at member/wal", ["d/member", "disk"], "d", "", ["disk", "d/member/wal"]],
  ["a link at member", ["d", "disk/lost+found"], "d", "", ["disk", "d/member"]],
  ["a link as log directory", ["disk"], "d", "w", ["disk", "w"]],
  ["a link as data directory", ["disk"], "d", "", ["disk", "d"]],
])("restore and backup work with %s, and replace nothing", async (_, dirs, dataDir, walDir, link) => {
  for (const isBackup of [false, true]) {
    const { at, restore } = setUp(...dirs);
    if (link) fs.symlinkSync(at(link[0]), at(link[1]));
    const inodes = () => [...dirs, ...(link ?? [])].map((name) => fs.lstatSync(at(name)).ino);
    const before = inodes();
    const walFlag = (name: string) => (walDir === "" ? [] : [name, at(walDir)]);
    await restore("source");
    const backup = ["backup", "--data-dir", at("source"), "--backup-dir", at(dataDir), ...walFlag("--backup-wal-dir")];
    const create = () => (isBackup ? run(backup) : restore(dataDir, ...walFlag("--wal-dir")));
    expect(await create()).toMatchObject({ code: 0 });
    expect((await create()).code).toBe(1);
    expect(inodes()).toEqual(before);
    expect(fs.readdirSync(at(walDir || `${dataDir}/member/wal`))).toContain(SEGMENT);
    expect(fs.readdirSync(at(`${dataDir}/member/snap`))).toContain("db");
    expect((await run(["verify", at(dataDir), ...walFlag("--wal-dir")])).out).toMatch(/\nclean\n$/);
  }
});

it("restore and backup accept a member directory that keeps only the time of its last defragmentation", async () => {
  const { at, restore } = setUp("d/member/snap", "d/member/wal", "e/member");
  for (const dir of ["d", "e"]) fs.writeFileSync(at(`${dir}/member/last-auto-defrag`), "");
  expect(await restore("d")).toMatchObject({ code: 0 });
  expect(await run(["backup", "--data-dir", at("d"), "--backup-dir", at("e")])).toMatchObject({ code: 0 });
});

it("restore accepts our bytecode cache in a data directory that is also a home, but no other cache", async () => {
  const { restore } = setUp("d/.cache/etcd-ts", "e/.cache/photos");
  expect(await restore("d")).toMatchObject({ code: 0 });
  expect((await restore("e")).err).toContain("not empty");
});

it("restore --all fills an existing directory in place", async () => {
  const { at, restore } = setUp("disk/lost+found");
  fs.symlinkSync(at("disk"), at("d"));
  expect((await restore("d", "--all", "--initial-cluster", CLUSTER)).code).toBe(0);
  expect(fs.readdirSync(at("disk"))).toEqual(["a", "b", "lost+found"]);
});

it("restore removes only its own leftovers", async () => {
  const { at, restore } = setUp("d/member.tmp/photos", "e/member.tmp", "w/backups");
  expect((await restore("d")).err).toContain("did not create");
  expect(fs.existsSync(at("d/member.tmp/photos"))).toBe(true);
  fs.writeFileSync(at("e/member.tmp/wal-dir"), at("w"));
  fs.writeFileSync(at(`w/${SEGMENT}`), "half a log");
  expect((await restore("e", "--wal-dir", at("w"))).code).toBe(0);
  expect(fs.readdirSync(at("w"))).toEqual([SEGMENT, "backups"]);
});

it("commands that only read a member leave damaged and unknown files where they are", async () => {
  const { at, restore } = setUp();
  await restore("d");
  for (const name of ["0000000000000009-0000000000000009.snap", "db.tmp.1", "mine.snap"]) {
    fs.writeFileSync(at(`d/member/snap/${name}`), "x");
  }
  const before = fs.readdirSync(at("d/member/snap"));
  expect((await run(["check", "v2store", "--data-dir", at("d")])).code).toBe(0);
  expect((await run(["backup", "--data-dir", at("d"), "--backup-dir", at("b")])).code).toBe(0);
  expect(fs.readdirSync(at("d/member/snap"))).toEqual(before);
});

it("defrag keeps a database that is a link on the disk that it points to", async () => {
  const { at, restore } = setUp();
  await restore("d");
  fs.renameSync(at("d/member/snap/db"), at("elsewhere"));
  fs.symlinkSync(at("elsewhere"), at("d/member/snap/db"));
  expect((await run(["defrag", "--data-dir", at("d")])).code).toBe(0);
  expect(fs.readlinkSync(at("d/member/snap/db"))).toBe(at("elsewhere"));
});

it.each([
  ["db", "bbolt", "db.lmdb", "lmdb"],
  ["db.lmdb", "lmdb", "db", "bbolt"],
])("no command reads %s in silence beside a newer database", async (stale, staleBackend, newer, newerBackend) => {
  const { at, restore } = setUp();
  await restore("d", "--backend", staleBackend);
  writeSnapshot(at("s.db"), 20);
  // Each member of a restored cluster adds one to the index.
  await restore("two", "--all", "--initial-cluster", CLUSTER, "--backend", newerBackend);
  const [staleFile, newerFile] = [at(`d/member/snap/${stale}`), at(`d/member/snap/${newer}`)];
  fs.copyFileSync(at(`two/a/member/snap/${newer}`), newerFile);
  for (const words of [
    ["snapshot", "restore", staleFile, "--skip-hash-check", "--data-dir", at("new")],
    ["snapshot", "status", staleFile],
    ["verify", staleFile],
    ["hashkv", staleFile],
    ["get", staleFile, "key2"],
    ["space", staleFile],
    ["diff", newerFile, staleFile],
  ]) {
    expect(await run(words), words[0]).toMatchObject({
      code: 1,
      err: expect.stringContaining(`${newerFile} is newer`),
    });
  }
  const files = [stale, newer].map(
    (name) => [`member/snap/${name}`, fs.readFileSync(at(`d/member/snap/${name}`))] as const,
  );
  fs.writeFileSync(at("d.tar.gz"), gzipSync(tarOf(files)));
  expect((await run(["get", at("d.tar.gz"), "key21"])).code).toBe(0);
});

it("restore bumps the revision of a database that is compacted beyond its last row", async () => {
  const { at } = setUp();
  writeSnapshot(at("s.db"), 10, 500);
  const words = ["snapshot", "restore", at("s.db"), "--data-dir", at("d"), "--mark-compacted", "-w", "json"];
  expect((await run([...words, "--bump-revision", `${2n ** 63n}`])).err).toContain("is too large");
  expect(JSON.parse((await run([...words, "--bump-revision", "5"])).out).revision).toBe(505);
  expect(JSON.parse((await run(["hashkv", at("d"), "-w", "json"])).out).hashRevision).toBe(505);
});

it.skipIf(process.geteuid?.() !== 0)("what root creates belongs to the owner of the data directory", async () => {
  const { at, restore } = setUp("d", "all", "mounted");
  for (const dir of ["d", "all"]) fs.chownSync(at(dir), 1234, 1235);
  const owners = (dir: string) => {
    const names = ["", ...fs.readdirSync(at(dir), { recursive: true, encoding: "utf8" })];
    return new Set(names.map((name) => fs.lstatSync(path.join(at(dir), name))).map(({ uid, gid }) => `${uid}:${gid}`));
  };
  expect((await restore("d", "--wal-dir", at("w/wal"), "--backend", "lmdb")).err).not.toContain("chown");
  for (const words of [["migrate", "--target-version", "3.6"], ["defrag"], ["migrate", "--to", "bbolt"]]) {
    const walFlag = words[0] === "migrate" ? ["--wal-dir", at("w/wal")] : [];
    expect((await run([...words, "--data-dir", at("d"), ...walFlag])).code).toBe(0);
    expect(owners("d"), words.join(" ")).toEqual(new Set(["1234:1235"]));
  }
  await run(["backup", "--data-dir", at("d"), "--wal-dir", at("w/wal"), "--backup-dir", at("b")]);
  await restore("all", "--all", "--initial-cluster", CLUSTER);
  for (const dir of ["w", "b", "all"]) expect(owners(dir), dir).toEqual(new Set(["1234:1235"]));
  expect((await restore("root's")).err).toContain("chown -RH etcd: '");
  expect((await restore("all/c", "--wal-dir", at("mounted"))).err).toContain(`chown -RH 1234:1235 ${at("mounted")}`);
});

it("a restore names a link that leads nowhere", async () => {
  const { at, restore } = setUp();
  fs.symlinkSync("unmounted", at("d"));
  for (const dataDir of ["d", "d/etcd"]) {
    expect((await restore(dataDir)).err).toBe(`Error: ${at("d")} is a link to unmounted, which does not exist\n`);
  }
});

it("defrag gives the new database the mode of the old one", async () => {
  const { at, restore } = setUp();
  await restore("d");
  const database = at("d/member/snap/db");
  fs.chmodSync(database, 0o640);
  const before = fs.statSync(database);

  expect(await run(["defrag", "--data-dir", at("d")])).toMatchObject({ code: 0 });
  const after = fs.statSync(database);
  expect(after.ino).not.toBe(before.ino);
  expect(after.mode).toBe(before.mode);
});
