import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it, onTestFinished, vi } from "vitest";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { DataDirLockedError, lockDataDir } from "../data-dir/lock.ts";
import { digestOf } from "../testing/kept-member.ts";
import {
  plain,
  removeFolders,
  restoreOptions,
  temporaryFolder,
  writeMember,
  writeSnapshotFile,
} from "../testing/small-members.ts";
import { MemberSwap } from "./member-swap.ts";
import { replaceMember } from "./replace.ts";

afterEach(removeFolders);

/** Creates files, each with its name as its content. */
function writeFiles(folder: string, ...names: string[]): void {
  for (const name of names) {
    fs.mkdirSync(path.dirname(path.join(folder, name)), { recursive: true });
    fs.writeFileSync(path.join(folder, name), name);
  }
}

it("a restore in place with --wal-dir also keeps a log that the member has from before that flag", async () => {
  const folder = temporaryFolder();
  const options = restoreOptions(folder, { backend: "bbolt", walDir: path.join(folder, "log"), files: plain() });
  const segment = "0000000000000000-0000000000000000.wal";
  await writeSnapshotFile(options.snapshotPath);
  writeFiles(folder, "data/member/snap/db", `data/member/wal/${segment}`, `log/${segment}`);
  const { keptDir } = await replaceMember(options, 0);
  const kept = ["wal", "wal.unused"].map((name) => fs.readFileSync(`${keptDir}/${name}/${segment}`, "utf8"));
  expect(kept).toEqual([`log/${segment}`, `data/member/wal/${segment}`]);
});

it("a restore in place needs room for a copy of the old log only if that is on another disk", () => {
  const folder = temporaryFolder();
  writeFiles(folder, "data/member/snap/db", "log/1.wal", "log/22.wal");
  const swap = new MemberSwap({ dataDir: path.join(folder, "data"), walDir: path.join(folder, "log") }, 0);
  expect(swap.logCopyBytes()).toBe(0);
  using _stat = vi
    .spyOn(fs, "statSync")
    .mockImplementation((file) => Object.assign(fs.lstatSync(file), `${file}`.endsWith(".wal") && { dev: -1 }));
  expect(swap.logCopyBytes()).toBe("log/1.wal".length + "log/22.wal".length);
});

it("a restore in place refuses a member that runs, and changes nothing", async () => {
  const folder = temporaryFolder();
  const dataDir = await writeMember(folder, "bbolt");
  const paths = dataDirPaths(dataDir);
  const before = digestOf(paths);
  const lock = await lockDataDir(paths);
  onTestFinished(() => lock.release());
  const options = restoreOptions(folder, { backend: "bbolt", initialClusterToken: "new", files: plain() });
  await expect(replaceMember(options, 0)).rejects.toThrow(DataDirLockedError);
  expect([fs.readdirSync(dataDir), digestOf(paths)]).toEqual([["member"], before]);
});
