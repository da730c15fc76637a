import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it, onTestFinished, vi } from "vitest";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { DataDirLockedError, lockDataDir } from "../data-dir/lock.ts";
import { digestOf } from "../testing/kept-member.ts";
import {
  checkRestored,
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

it.each([
  ["log", "data/member/snap/db", "snap/db"],
  ["database", "log/0000000000000000-0000000000000005.wal", "wal/0000000000000000-0000000000000005.wal"],
])("a restore in place with --wal-dir keeps the rest of a member that has lost its %s", async (_, left, kept) => {
  const folder = temporaryFolder();
  const options = restoreOptions(folder, { backend: "bbolt", walDir: path.join(folder, "log"), files: plain() });
  await writeSnapshotFile(options.snapshotPath);
  writeFiles(folder, left);
  const { keptDir } = await replaceMember(options, 0);
  expect(fs.readFileSync(`${keptDir}/${kept}`, "utf8")).toBe(left);
  await checkRestored(options.dataDir, options.walDir, "bbolt");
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

it("a restore in place exchanges an ordinary member with two renames, so that no start meets half of one", async () => {
  const folder = temporaryFolder();
  const options = { ...restoreOptions(folder, { backend: "bbolt" }), files: plain() };
  await writeSnapshotFile(options.snapshotPath);
  writeFiles(folder, "data/member/snap/db", "data/member/wal/0000000000000000-0000000000000000.wal");
  const memberDir = path.join(options.dataDir, "member");
  const { keptDir } = await replaceMember(options, 0);
  const changes = options.files.operations.filter((each) => /^(?:rename|remove).*\/data\/member(?:[/ ]|$)/.test(each));
  expect(changes).toEqual([`rename ${memberDir} ${keptDir}`, expect.stringMatching(/^rename .*\/data\/member$/)]);
});

it.each(["nothing special", "a link", "another disk", "a bind mount"])(
  "a restore in place keeps the name of a directory only if it must: %s",
  (kind) => {
    const stage = (name: string) => {
      vi.restoreAllMocks();
      const dataDir = path.join(fs.realpathSync(temporaryFolder()), "my data");
      const dir = path.join(dataDir, name);
      writeFiles(dataDir, "member/snap/db", "member/wal/1.wal");
      if (kind === "a link") {
        fs.renameSync(dir, `${dataDir}-disk`);
        fs.symlinkSync(`${dataDir}-disk`, dir);
      }
      const { existsSync, statSync } = fs;
      const mounted = (kind === "a bind mount" ? dir : dataDir).replaceAll(" ", "\\040");
      vi.spyOn(fs, "existsSync").mockImplementation((file) => file === "/proc/self/mounts" || existsSync(file));
      vi.spyOn(fs, "readFileSync").mockReturnValue(`a / ext4 rw 0 0\nb ${mounted} ext4 rw 0 0\n`);
      vi.spyOn(fs, "statSync").mockImplementation((file) =>
        Object.assign(statSync(file), kind === "another disk" && `${file}`.startsWith(dir) && { dev: -1 }),
      );
      return { dir, swap: new MemberSwap({ dataDir, walDir: "" }, 0) };
    };
    onTestFinished(() => void vi.restoreAllMocks());
    const stays = kind !== "nothing special";
    const member = stage("member");
    expect(path.dirname(member.swap.kept)).toBe(stays ? member.dir : path.dirname(member.dir));
    const log = stage("member/wal");
    expect(log.swap.staged.walDir).toBe(stays ? path.join(log.dir, "wal.restoring") : "");
    const check = expect(() => stage("member/snap").swap.requirePossible());
    (stays ? check : check.not).toThrow("is a link or a mount point");
  },
);
