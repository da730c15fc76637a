/** Runs each offline command once. The walks of `faults*.test.ts` repeat them with a fault at every step. */
import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it } from "vitest";
import { importBolt } from "../convert/import.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { durabilityProblems } from "../testing/durability.ts";
import type { FaultyFiles } from "../testing/faulty-files.ts";
import { digestOf, hasWhole } from "../testing/kept-member.ts";
import {
  logger,
  namesIn,
  plain,
  removeFolders,
  restoreOptions,
  temporaryFolder,
  writeMember,
  writeSnapshotFile,
} from "../testing/small-members.ts";
import {
  backupDataDir,
  defragDataDir,
  migrateEngine,
  parseTargetVersion,
  type RestoreOptions,
  restoreSnapshot,
  saveSnapshot,
} from "./index.ts";
import { migrateVersion } from "../testing/migrate-version.ts";
import { replaceMember } from "./replace.ts";

afterEach(removeFolders);

const COMMANDS: Record<string, (member: RestoreOptions & { files: FaultyFiles }) => Promise<unknown>> = {
  restore: (member) => restoreSnapshot({ ...member, dataDir: `${member.dataDir}-new` }),
  "restore --wal-dir": (member) =>
    restoreSnapshot({ ...member, dataDir: `${member.dataDir}-new`, walDir: `${member.dataDir}-log` }),
  "restore --replace": (member) => replaceMember(member, 0),
  defrag: defragDataDir,
  "migrate --to": (member) => migrateEngine({ ...member, to: member.backend === "lmdb" ? "bbolt" : "lmdb" }),
  "migrate --target-version": (member) =>
    migrateVersion({ ...member, force: false, target: parseTargetVersion("3.6") }),
  save: (member) => saveSnapshot({ ...member, snapshotPath: `${member.dataDir}.db` }),
  "the import of etcd's database at a start": ({ snapshotPath, dataDir, files }) =>
    importBolt({ boltPath: snapshotPath, backendPath: `${dataDir}.lmdb` }, files),
  backup: (member) => backupDataDir({ ...member, backupDir: `${member.dataDir}-copy`, backupWalDir: "", withV3: true }),
};

it.each(Object.entries(COMMANDS))("%s syncs each file before its rename, and its folder afterwards", async (_, run) => {
  for (const backend of ["bbolt", "lmdb"] as const) {
    const folder = temporaryFolder();
    await writeMember(folder, backend);
    const files = plain();
    await run({ ...restoreOptions(folder, { backend }), files });
    expect(files.operations).toContainEqual(expect.stringMatching(/^rename /));
    expect(durabilityProblems(files.operations), backend).toEqual([]);
  }
});

it.each([
  ["create a, write a, rename a b, sync b, syncDirectory .", "at rename a b, a is not synced"],
  ["create a, write a, sync a, rename a b", "at the end, the folder of b is not synced"],
  ["create d/a, rename d e, syncDirectory .", "at rename d e, the folder of d/a is not synced"],
  ["rename a b, remove old, syncDirectory .", "at remove old, the folder of b is not synced"],
  ["sync a, write a", "at the end, a is not synced"],
])("the rule of durability rejects: %s", (operations, problem) => {
  expect(durabilityProblems(operations.split(", "))).toEqual([problem]);
});

it("restore --replace moves every segment of the old log out of --wal-dir, durably", async () => {
  const folder = temporaryFolder();
  const options = restoreOptions(folder, { backend: "bbolt", walDir: path.join(folder, "log") });
  const paths = dataDirPaths(options.dataDir, options.walDir);
  await writeSnapshotFile(options.snapshotPath);
  await restoreSnapshot({ ...options, files: plain() });
  const restored = digestOf(paths);
  fs.writeFileSync(path.join(paths.walDir, "0000000000000001-0000000000000003.wal"), "later entries");
  const old = digestOf(paths);
  const files = plain();
  await replaceMember({ ...options, files }, 0);
  expect(fs.readdirSync(paths.walDir)).toEqual(["0000000000000000-0000000000000000.wal"]);
  expect(digestOf(paths)).toBe(restored);
  expect(hasWhole(paths, old)).toBe(true);
  expect(durabilityProblems(files.operations)).toEqual([]);
});

it.each([
  ["lmdb", "bbolt", /verification failed/],
  ["bbolt", "lmdb", /checksum/],
] as const)("migrate from %s to %s keeps the old file if the disk changes a write", async (from, to, message) => {
  const dataDir = await writeMember(temporaryFolder(), from);
  const { snapDir } = dataDirPaths(dataDir);
  const content = () => namesIn(snapDir).map((name) => [name, fs.readFileSync(path.join(snapDir, name), "hex")]);
  const before = content();
  const files = plain();
  const open = files.open.bind(files);
  files.open = async (name, ...rest) => {
    const file = await open(name, ...rest);
    const sync = async () => {
      const bytes = fs.readFileSync(name);
      // The value of revision 7.
      bytes[bytes.indexOf(Buffer.alloc(50, 7))] = 0;
      fs.writeFileSync(name, bytes);
    };
    return name.endsWith(".migrate") ? { ...file, sync } : file;
  };
  await expect(migrateEngine({ dataDir, walDir: "", logger, to, files })).rejects.toThrow(message);
  expect(content()).toEqual(before);
});
