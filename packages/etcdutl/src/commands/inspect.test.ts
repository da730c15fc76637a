// @module-tag slow
import fs from "node:fs";
import path from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { run, temporaryFolder, writeSnapshot } from "../testing/harness.ts";

const CLUSTER = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3";

async function cluster(): Promise<string> {
  const folder = temporaryFolder();
  const [file, dataDir] = [path.join(folder, "s.db"), path.join(folder, "all of them")];
  writeSnapshot(file, 10);
  const restored = await run([
    "snapshot",
    "restore",
    file,
    "--all",
    "--initial-cluster",
    CLUSTER,
    "--data-dir",
    dataDir,
  ]);
  expect(restored).toMatchObject({ code: 0, err: expect.not.stringContaining("Warning") });
  return dataDir;
}

it("inspect prints a table of at most 80 columns and the next command", async () => {
  const folder = await cluster();
  const [a, b] = [path.join(folder, "a"), path.join(folder, "b")];
  const alone = await run(["inspect", a]);
  expect(alone.code).toBe(0);
  const lines = alone.out.split("\n");
  expect(lines[0]).toMatch(/^ +MEMBER +TERM +COMMITTED +APPLIED +REVISION +STATE$/);
  expect(lines[1]).toMatch(/^1 +[0-9a-f]{1,16} +1 +3 +3 +\d{10,14} +newest$/);
  for (const line of lines.slice(0, 2)) expect(line.length).toBeLessThanOrEqual(80);
  expect(alone.out).toContain(`1: ${a} (a)\n`);
  expect(alone.out).toMatch(
    /\nYes, .*\n.* replace it:\n {2}etcdctl member replace .*\nNo, .* not a quorum of the 3 voting members\.\nIf you can, start more .*\n.* from directory 1, the newest\.\n.* `snapshot restore` command for it:\n/s,
  );
  expect(alone.out).toContain(`\n  etcdutl salvage '${a}' --output salvaged.db\n`);
  const both = await run(["inspect", a, b, "-w", "json"]);
  const { copies, hasQuorum, next } = JSON.parse(both.out);
  expect(hasQuorum).toBe(true);
  expect(copies.map(({ name, lacks, problem }: Record<string, unknown>) => [name, lacks, problem])).toEqual([
    ["a", 0, null],
    ["b", 0, null],
  ]);
  expect(next.commands).toEqual([`etcd --name a --data-dir '${a}'`, `etcd --name b --data-dir '${b}'`]);
}, 120_000);

it("inspect includes a separate WAL directory in the commands that it prints", async () => {
  const folder = await cluster();
  const [dataDir, walDir] = [path.join(folder, "a"), path.join(folder, "a-wal")];
  fs.renameSync(path.join(dataDir, "member", "wal"), walDir);
  const words = ["inspect", dataDir, "--wal-dir", `${walDir}/`];
  const dirFlags = `--data-dir '${dataDir}' --wal-dir '${walDir}/'`;
  expect(JSON.parse((await run([...words, "-w", "json"])).out).next.commands).toEqual([
    `etcdutl salvage '${dataDir}' --wal-dir '${walDir}/' --output salvaged.db`,
  ]);
  fs.truncateSync(path.join(dataDir, "member", "snap", "db"), 4_096);
  expect((await run(words)).out).toContain(`etcdutl verify ${dirFlags}\n`);
}, 120_000);

it("verify without the WAL names --wal-dir, and calls nothing lost", async () => {
  const folder = await cluster();
  const [dataDir, walDir] = [path.join(folder, "a"), path.join(folder, "a-wal")];
  fs.renameSync(path.join(dataDir, "member", "wal"), walDir);
  const err = expect.stringMatching(/^Error: found no WAL in .*: pass the --wal-dir/);
  expect(await run(["verify", dataDir, "--wal-dir", folder])).toMatchObject({ code: 1, out: "", err });
  const refused = await run(["verify", dataDir]);
  expect(refused).toMatchObject({ code: 1, out: "", err });
  expect(await run(["verify", dataDir, "--wal-dir", walDir])).toMatchObject({ code: 0 });

  const output = path.join(folder, "salvaged.db");
  expect(refused.err).toContain(`etcdutl salvage '${dataDir}' --output salvaged.db`);
  await run(["salvage", dataDir, "--output", output]);
  expect(await run(["verify", output])).toMatchObject({ code: 0 });
}, 120_000);

it("verify without the WAL still reports a damaged database", async () => {
  const dataDir = path.join(await cluster(), "a");
  fs.rmSync(path.join(dataDir, "member", "wal"), { recursive: true });
  const database = path.join(dataDir, "member", "snap", "db");
  const bytes = fs.readFileSync(database);
  fs.writeFileSync(database, bytes.fill(0xff, bytes.indexOf("key5") - 2, bytes.indexOf("key5")));

  const { code, out, err } = await run(["verify", dataDir, "-w=json"]);
  expect([code, err]).toEqual([20, expect.stringMatching(/found no WAL in .*: pass the --wal-dir/)]);
  expect(JSON.parse(out).findings).toContainEqual(expect.objectContaining({ severity: "lost", path: database }));
}, 120_000);

it("every command that only reads takes a folder that a restore has kept, and no other one does", async () => {
  const folder = await cluster();
  const [a, b, snapshot] = [path.join(folder, "a"), path.join(folder, "b"), path.join(folder, "../s.db")];
  const [kept, other] = [a, b].map((dir) => path.join(dir, "member.replaced-1")) as [string, string];
  fs.renameSync(path.join(a, "member"), kept);
  fs.renameSync(path.join(b, "member"), other);
  const state = () =>
    ["", ...fs.readdirSync(kept, { recursive: true })].map((name) => fs.statSync(`${kept}/${name}`).mtimeMs);
  const before = state();
  for (const words of [
    ["verify", kept],
    ["get", kept, "key5"],
    ["ls", kept],
    ["diff", kept, other],
    ["export", kept],
    ["space", kept],
    ["check", "v2store", "--data-dir", kept],
    ["snapshot", "save", path.join(folder, "saved.db"), "--data-dir", kept],
  ])
    expect((await run(words)).code, words[0]).toBe(0);
  expect(JSON.parse((await run(["inspect", kept, other, "-w", "json"])).out).next.commands).toEqual([
    `etcdutl salvage '${kept}' --output salvaged.db`,
  ]);
  const { next } = JSON.parse((await run(["salvage", kept, "--output", `${folder}/back.db`, "-w", "json"])).out);
  expect(next.flatMap(({ commands }: { commands: string[] }) => commands)).toEqual([
    expect.stringContaining("inspect"),
    expect.stringMatching(/ --replace --print-commands$/),
  ]);
  for (const words of [["defrag"], ["migrate", "--to=lmdb"], ["snapshot", "restore", snapshot, "--replace"]])
    expect(await run([...words, "--data-dir", kept])).toMatchObject({
      code: 1,
      err: expect.stringContaining("is only read"),
    });
  expect(state()).toEqual(before);
}, 120_000);

it("inspect advises salvage for a directory that has lost only its log", async () => {
  const dataDir = path.join(await cluster(), "a");
  fs.rmSync(path.join(dataDir, "member", "wal"), { recursive: true });
  const { code, out } = await run(["inspect", dataDir]);
  expect(code).toBe(20);
  expect(out).toContain(`etcdutl salvage '${dataDir}' --output`);
}, 120_000);

it("restores within one second create clusters with different IDs", async () => {
  vi.useFakeTimers({ toFake: ["Date"] });
  onTestFinished(() => void vi.useRealTimers());
  const clusterId = async () =>
    JSON.parse((await run(["inspect", path.join(await cluster(), "a"), "-w", "json"])).out).clusterId;
  expect(await clusterId()).not.toBe(await clusterId());
}, 120_000);

it("inspect exits with 20 if no directory is usable", async () => {
  const folder = await cluster();
  const dataDir = path.join(folder, "a");
  fs.truncateSync(path.join(dataDir, "member", "snap", "db"), 4_096);
  const { code, out } = await run(["inspect", dataDir]);
  expect(code).toBe(20);
  expect(out).toContain(`1: ${dataDir}: it is damaged; for details, run: etcdutl verify --data-dir '${dataDir}'\n`);
  expect(out).toContain("Directory 1 is damaged, but it has the newest data.\n");
  expect(await run(["inspect"])).toMatchObject({ code: 128 });
  expect(await run(["inspect", path.join(folder, "none")])).toMatchObject({
    code: 1,
    err: expect.stringMatching(/^Error: open .*no such file/),
  });
}, 120_000);

it("inspect never starts etcd on a member's own folder, in which it would found an empty cluster", async () => {
  const folder = await cluster();
  const commands = async (...dirs: string[]) =>
    JSON.parse((await run(["inspect", ...dirs.map((dir) => path.join(folder, dir)), "-w", "json"])).out).next.commands;
  expect(await commands("a/member", "b/member")).toEqual(await commands("a", "b"));
  for (const name of "ab") fs.renameSync(path.join(folder, name, "member"), path.join(folder, `old-${name}`));
  expect(await commands("old-a", "old-b")).toEqual([expect.stringMatching(/^etcdutl salvage .*old-a/)]);
}, 120_000);
