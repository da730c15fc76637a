// Command lines that must change nothing.
import fs from "node:fs";
import path from "node:path";
import { beforeEach, expect, it } from "vitest";
import { type Result, run, temporaryFolder, writeSnapshot } from "./testing/harness.ts";

let snapshot: string;
let dataDir: string;

beforeEach(async () => {
  const folder = temporaryFolder();
  snapshot = path.join(folder, "s.db");
  dataDir = path.join(folder, "data");
  writeSnapshot(snapshot, 3);
  expect((await run(["snapshot", "restore", snapshot, "--data-dir", dataDir])).code).toBe(0);
});

const files = (): string[] =>
  fs.readdirSync(dataDir, { recursive: true, encoding: "utf8" }).map((name) => {
    const stat = fs.statSync(path.join(dataDir, name));
    return stat.isFile() ? `${name} ${stat.ino} ${stat.mtimeMs}` : name;
  });

async function runWithoutChange(line: string, dir: string = dataDir): Promise<Result> {
  const before = files();
  const result = await run([...line.split(" ").map((word) => (word === "FILE" ? snapshot : word)), "--data-dir", dir]);
  expect(files(), line).toEqual(before);
  return result;
}

const CHANGES = ["defrag", "migrate --to=lmdb", "migrate --target-version=3.6", "snapshot restore FILE --replace"];

it.each(CHANGES)("%s changes nothing with --dry-run", async (line) => {
  expect(await runWithoutChange(`${line} --dry-run`)).toMatchObject({ code: 0 });
});

it.each(CHANGES)("%s refuses the folder in which a restore has kept the old data", async (line) => {
  const kept = path.join(dataDir, "member.replaced-20260105T140312Z");
  fs.renameSync(path.join(dataDir, "member"), kept);
  expect(await runWithoutChange(line, kept)).toMatchObject({ code: 1, err: expect.stringContaining("is only read") });
});

it.each([
  ["migrate --to=lmdb --target-version=3.6", "cannot be used together"],
  ["snapshot restore FILE --snapshot-revision=4", "requires --replace"],
  ["snapshot restore FILE --print-commands", "requires --all or --replace"],
  ["snapshot restore FILE --bump-revision=5", "--mark-compacted required"],
])("%s is refused", async (line, reason) => {
  expect(await runWithoutChange(line)).toMatchObject({ code: 128, err: expect.stringContaining(reason) });
});

it("migrate fails if an obstacle remains", async () => {
  const other = `${dataDir}-other`;
  await run(["snapshot", "restore", snapshot, "--data-dir", other, "--initial-cluster-token=other"]);
  fs.copyFileSync(path.join(other, "member/snap/db"), path.join(dataDir, "member/snap/db"));
  const result = await runWithoutChange("migrate --target-version=3.6");
  expect(result).toMatchObject({ code: 1, err: expect.stringContaining("no member in common") });
});
