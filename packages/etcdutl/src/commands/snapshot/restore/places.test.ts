import fs from "node:fs";
import { expect, it } from "vitest";
import { type Result, run, temporaryFolder, writeChanges } from "../../../testing/harness.ts";

const PEER_URL = "http://127.0.0.1:8";
const MEMBERS = [{ name: "default", peerURLs: [PEER_URL] }];
const restore = (...words: string[]): Promise<Result> => run(["snapshot", "restore", ...words]);
const valueIn = async (dir: string): Promise<string> => (await run(["get", dir, "k", "--print-value-only"])).out.trim();
const stateOf = (dir: string): unknown =>
  ["", ...fs.readdirSync(dir, { recursive: true })].map((name) => [name, fs.statSync(`${dir}/${name}`).mtimeMs]);

/** Returns a member whose key is `old`, and a snapshot in which it is `saved`. */
async function staged(name: string): Promise<Record<"folder" | "dir" | "file", string>> {
  const folder = temporaryFolder();
  const dir = `${folder}/${name}`;
  const file = `${folder}/s.db`;
  writeChanges(file, [["k", "old"]], MEMBERS);
  await restore(
    file,
    `--data-dir=${dir}`,
    `--initial-cluster=default=${PEER_URL}`,
    `--initial-advertise-peer-urls=${PEER_URL}`,
  );
  writeChanges(file, [["k", "saved"]], MEMBERS);
  return { folder, dir, file };
}

/** Keeps a member from looking like a restore that etcd has never used. */
const markAsServed = (dir: string): void => writeChanges(`${dir}/member/snap/db`, [["k", "old"]], MEMBERS);

it.each([
  ["volume", "volume/data"],
  ["volume", "volume/a/b"],
  ["disk/backups/monday", "disk"],
])("--replace names the member in %s before its question, and restores into %s", async (used, given) => {
  const { folder, dir, file } = await staged(used);
  markAsServed(dir);
  const words = ["snapshot", "restore", file, `--data-dir=${folder}/${given}`, "--replace"];
  const err = expect.stringMatching(new RegExp(`Warning: .* but ${dir} has one`));
  expect(await run(words, {}, [], true, "n")).toMatchObject({ code: 1, err });
  expect(await run(words)).toMatchObject({ code: 0, err });
  expect([await valueIn(`${folder}/${given}`), await valueIn(dir)]).toEqual(["saved", "old"]);
});

it.each([
  ["a later member of its cluster", true, 2, MEMBERS, 2],
  ["an earlier member", false, 2, MEMBERS, 0],
  ["a copy", false, 1, MEMBERS, 2],
  ["another cluster", false, 2, [{ name: "events", peerURLs: ["http://localhost:2382"] }], 2],
])("--replace of a member with %s below it warns: %s", async (_, warns, writes, members, time) => {
  const { dir, file } = await staged("a");
  markAsServed(dir);
  fs.utimesSync(`${dir}/member/snap/db`, 1, 1);
  fs.mkdirSync(`${dir}/inner/member/snap`, { recursive: true });
  writeChanges(`${dir}/inner/member/snap/db`, Array(writes).fill(["k", "old"]), members);
  fs.utimesSync(`${dir}/inner/member/snap/db`, time, time);
  const { code, err } = await restore(file, `--data-dir=${dir}`, "--replace");
  expect([code, err.includes(`${dir}/inner was written later`)]).toEqual([0, warns]);
});

it("--replace takes an empty `member` for none", async () => {
  const { folder, file } = await staged("a");
  fs.mkdirSync(`${folder}/b/member`, { recursive: true, mode: 0o755 });
  expect((await restore(file, `--data-dir=${folder}/b`, "--replace")).out).toContain("It had no member");
  expect(fs.readdirSync(`${folder}/b`)).toEqual(["member"]);
  expect(fs.statSync(`${folder}/b/member`).mode & 0o777).toBe(0o700);
});

it.each<[[string, string?][], boolean]>([
  [[], true],
  [[["k", "v"], ["k"]], true],
  [[["other", "v"], ["k", "v"], ["k"]], false],
])("--replace with the changes %j warns of a snapshot without keys: %s", async (changes, warns) => {
  const { dir, file } = await staged("a");
  writeChanges(file, changes, MEMBERS);
  for (const more of [["--dry-run"], []])
    expect((await restore(file, `--data-dir=${dir}`, "--replace", ...more)).err.includes("has no keys")).toBe(warns);
});

it("a restore gives a copy's separate WAL only to salvage, and never changes it", async () => {
  const { folder, dir } = await staged("backup/etcd");
  const wal = `${folder}/backup/wal`;
  fs.renameSync(`${dir}/member/wal`, wal);
  const before = stateOf(wal);
  const words = [dir, `--data-dir=${folder}/new`, `--wal-dir=${wal}`, "--replace"];
  const { code, err } = await restore(...words);
  expect(code).toBe(1);

  const values = { "salvaged.db": `${folder}/salvaged.db`, COPY_OF_WAL: wal, WAL_DIR: `${folder}/own` };
  const filled = Object.entries(values).reduce((text, pair) => text.replaceAll(...pair), err);
  for (const line of filled.match(/(?<=^ {2}etcdutl ).*/gm) ?? []) expect((await run(line.split(" "))).code).toBe(0);
  expect(await valueIn(`${folder}/new`)).toBe("old");

  fs.symlinkSync(wal, `${dir}/member/wal`);
  expect(await restore(...words)).toMatchObject({ code: 1, err: expect.stringContaining("so it is no copy") });
  expect(stateOf(wal)).toEqual(before);
});

it.each([
  ["volume", "volume/member"],
  ["volume", "volume/member/snap"],
  ["disk/data", "disk"],
])("--replace refuses to miss the member in %s for %s, and prints a command that finds it", async (used, given) => {
  const { folder, dir, file } = await staged(used);
  markAsServed(dir);
  const before = stateOf(folder);
  const { code, err } = await restore(file, `--data-dir=${folder}/${given}`, "--replace", "--bump-revision=0");
  expect(code).toBe(1);
  expect(stateOf(folder)).toEqual(before);

  const words = /`etcdutl (.*)`/.exec(err)?.[1]?.split(" ") ?? [];
  expect(words).toContain("--bump-revision=0");
  await run(words);
  expect(await valueIn(dir)).toBe("saved");
});

it("--replace takes a new directory beside that of another member", async () => {
  const { folder, dir, file } = await staged("a");
  markAsServed(dir);
  await restore(file, `--data-dir=${folder}/b`, "--replace");
  expect(await valueIn(`${folder}/b`)).toBe("saved");
});

it("--replace takes an emptied volume whose storage system shows an earlier state of it", async () => {
  const { folder, dir, file } = await staged("volume/.snapshot/hourly.0");
  markAsServed(dir);
  await restore(file, `--data-dir=${folder}/volume`, "--replace");
  expect(await valueIn(`${folder}/volume`)).toBe("saved");
});

it("--replace takes a new directory beside the copied `member` that it restores", async () => {
  const { dir } = await staged("home");
  markAsServed(dir);
  const { code, err } = await restore(`${dir}/member`, `--data-dir=${dir}/new`, "--replace");
  expect(code, err).toBe(0);
  expect(await valueIn(`${dir}/new`)).toBe("old");
});

it("--replace compares the snapshot with the data that has served, and not with an unused restore", async () => {
  const { dir, file } = await staged("a");
  markAsServed(dir);
  const replace = (...more: string[]) => restore(file, `--data-dir=${dir}`, "--replace", ...more);
  await replace("--initial-cluster=b=http://127.0.0.1:9");
  expect((await replace("--dry-run")).err).not.toContain("shares no member");

  writeChanges(file, [], [{ name: "b", peerURLs: ["http://127.0.0.1:9"] }]);
  expect((await replace("--dry-run")).err).toContain("shares no member");
});

it("a restore and status read a copied directory, name a snapshot in it, and leave it as it is", async () => {
  const { folder, dir, file } = await staged("copy");
  fs.renameSync(file, `${dir}/snapshot.db`);
  const before = stateOf(dir);

  expect((await restore(dir, `--data-dir=${folder}/new`)).err).toContain(`name the file: ${dir}/snapshot.db`);
  expect(await valueIn(`${folder}/new`)).toBe("old");
  expect(JSON.parse((await run(["snapshot", "status", `${dir}/member`, "-w", "json"])).out).revision).toBe(2);
  for (const source of [dir, `${dir}/member`])
    expect((await restore(source, `--data-dir=${dir}`, "--replace")).err).toContain("would write to its source");
  expect((await restore(folder, `--data-dir=${folder}/other`)).err).toContain(`name that: ${dir}`);

  expect(stateOf(dir)).toEqual(before);
  expect(fs.readdirSync(folder)).toEqual(["copy", "new"]);
});

it("a restore refuses a copied directory that may lack writes, and prints the commands that accept the loss", async () => {
  const { folder, dir } = await staged("copy");
  fs.rmSync(`${dir}/member/wal`, { recursive: true });
  const { code, err } = await restore(dir, `--data-dir=${folder}/new`);
  expect(code).toBe(1);
  expect(fs.readdirSync(folder)).toEqual(["copy", "s.db"]);

  for (const line of err.match(/(?<=^ {2}etcdutl ).*/gm) ?? [])
    await run(line.replace("salvaged.db", `${folder}/salvaged.db`).split(" "));
  expect(await valueIn(`${folder}/new`)).toBe("old");
});

it("a member without keys is not taken for the snapshot beside it", async () => {
  const folder = temporaryFolder();
  writeChanges(`${folder}/empty.db`, []);
  await restore(`${folder}/empty.db`, `--data-dir=${folder}/backup`);
  writeChanges(`${folder}/backup/snapshot.db`, [["k", "saved"]]);
  const err = expect.stringMatching(/has no keys.*snapshot\.db/);

  expect(await restore(`${folder}/backup`, `--data-dir=${folder}/new`)).toMatchObject({ code: 1, err });
  for (const command of ["verify", "export"]) expect(await run([command, `${folder}/backup`])).toMatchObject({ err });
  expect((await run(["snapshot", "status", `${folder}/empty.db`])).err).toContain("has no keys");
});

it("--replace does not take the placeholder in a legacy backup for the member of another cluster", async () => {
  const { folder, dir } = await staged("a");
  await run(["backup", `--data-dir=${dir}`, `--backup-dir=${folder}/copy`]);
  const { code, err } = await restore(
    `${folder}/copy/member/snap/db`,
    `--data-dir=${dir}`,
    "--replace",
    "--skip-hash-check",
  );
  expect(code).toBe(0);
  expect(err).not.toContain("Warning");
});

it.each<[string, string, (file: string) => void]>([
  ["replaced", "old", (file) => writeChanges(file, [["k", "later"]], MEMBERS)],
  [
    "damaged",
    "old",
    (file) => {
      fs.writeFileSync(`${file}.new`, fs.readFileSync(file, "latin1").replace("saved", "wrong"), "latin1");
      fs.renameSync(`${file}.new`, file);
    },
  ],
  ["only touched", "saved", (file) => fs.utimesSync(file, 1, 1)],
])("--replace of a snapshot that is %s during the question ends with the %s data", async (_, value, change) => {
  const { dir, file } = await staged("a");
  const before = stateOf(dir);
  let atQuestion: unknown;
  const { code } = await run(["snapshot", "restore", file, `--data-dir=${dir}`, "--replace"], {}, [], true, () => {
    atQuestion = stateOf(dir);
    change(file);
    return "y";
  });
  expect(atQuestion).toEqual(before);
  expect(code).toBe(value === "old" ? 1 : 0);
  expect(await valueIn(dir)).toBe(value);
});
