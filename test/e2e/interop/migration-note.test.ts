/** Tests the note that warns against starting etcd on an LMDB data directory. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { followAdvice } from "../harness/advice.ts";
import { Member, must, realBin, temporaryFolder } from "../harness/processes.ts";

const NAME = "README-before-Go-etcd-run-etcdutl-migrate-to-bbolt.txt";
const noteIn = (dataDir: string) => path.join(dataDir, "member", "snap", NAME);
const hasNote = (dataDir: string) => fs.existsSync(noteIn(dataDir));
const utl = (...args: string[]) => must("etcdutl", args);
const write = (member: Member) => must("etcdctl", ["--endpoints", member.endpoint, "put", "color", "blue"]);

async function writeAndKill(dataDir: string, ...flags: string[]): Promise<string> {
  await using member = await Member.start({ dataDir, flags });
  await write(member);
  await member.kill();
  return member.log;
}

/** A snapshot is saved in the background, and only a clean stop is sure to leave the write in the database. */
async function writeWithSnapshot(dataDir: string, end: "stop" | "kill"): Promise<void> {
  await using member = await Member.start({ dataDir, flags: ["--snapshot-count=1"] });
  await write(member);
  await member.untilSnapshot();
  await member[end]();
}

/** The note has the stock name, under which the server's package installs the tool. */
const followNote = (dataDir: string): Promise<string> =>
  followAdvice(fs.readFileSync(noteIn(dataDir), "utf8"), {
    cwd: dataDir,
    only: /migrate/,
    values: { etcdutl: "etcdutl-ts" },
  });

it("a killed member leaves a note whose command works in a moved data directory and with --wal-dir", async () => {
  using folder = temporaryFolder("note");
  const [dataDir, moved] = [path.join(folder.path, "data"), path.join(folder.path, "moved")];
  await writeAndKill(dataDir, "--wal-dir", path.join(folder.path, "ann's $log"));
  fs.renameSync(dataDir, moved);
  await followNote(moved);
  expect(fs.readdirSync(path.dirname(noteIn(moved)))).toEqual(["db"]);
});

it("a member serves if it cannot write the note, and repairs a truncated note at the next start", async () => {
  using folder = temporaryFolder("note");
  const note = noteIn(folder.path);
  fs.mkdirSync(note, { recursive: true });
  expect(await writeAndKill(folder.path)).toContain("failed to write migration note");
  fs.rmdirSync(note);
  fs.writeFileSync(note, "");
  expect(await writeAndKill(folder.path)).not.toContain(NAME);
  expect(fs.readFileSync(note, "utf8")).toContain("etcdutl migrate --data-dir . --to bbolt\n");
});

it("restore, backup and migrate leave the note only beside an LMDB database", async () => {
  using folder = temporaryFolder("note");
  const at = (name: string) => path.join(folder.path, name);
  const dataDir = at("data");
  await writeWithSnapshot(dataDir, "stop");
  await utl("snapshot", "save", at("s.db"), "--data-dir", dataDir);
  for (const backend of ["bbolt", "lmdb"]) {
    const [restored, copy] = [at(`restored-${backend}`), at(`copy-${backend}`)];
    await utl("snapshot", "restore", at("s.db"), "--data-dir", restored, "--backend", backend);
    await utl("backup", "--data-dir", dataDir, "--backup-dir", copy, "--backend", backend);
    await utl("migrate", "--data-dir", dataDir, "--to", backend);
    for (const dir of [restored, copy, dataDir]) expect(hasNote(dir), dir).toBe(backend === "lmdb");
  }
  // Simulate a migration that was interrupted just before it removed the note.
  const migrated = at("restored-bbolt");
  fs.copyFileSync(noteIn(dataDir), noteIn(migrated));
  await utl("migrate", "--data-dir", migrated, "--to", "bbolt", "--dry-run");
  expect(hasNote(migrated)).toBe(true);
  await followNote(migrated);
  expect(hasNote(migrated)).toBe(false);
});

it.skipIf(!realBin)("etcd fails on a directory with a snapshot, and starts after the note's command", async () => {
  using folder = temporaryFolder("note");
  const real = { dataDir: folder.path, bin: realBin as string };
  await writeWithSnapshot(folder.path, "kill");
  await expect(Member.start(real)).rejects.toThrow();
  await followNote(folder.path);
  await using member = await Member.start(real);
  expect(await must("etcdctl", ["--endpoints", member.endpoint, "get", "color"])).toBe("color\nblue\n");
});
