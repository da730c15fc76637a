/** The states after a restore or a migration in which a member must not start. */
import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { Entry } from "../../pb/raftpb.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import {
  logger,
  plain,
  removeFolders,
  restoreOptions,
  temporaryFolder,
  writeMember,
} from "../testing/small-members.ts";
import { openWal } from "../wal/index.ts";
import { UNFINISHED, WAL_DIR_FILE } from "./fresh-member.ts";
import { replaceMember } from "./replace.ts";
import { prepareMemberFiles, retireBoltFile } from "./start-checks.ts";

/** The index of the restored member, which has one peer. */
const RESTORED = 2;

afterEach(removeFolders);

it("a start refuses a member that a restore has moved away, until that restore is finished", async () => {
  const folder = temporaryFolder();
  const paths = dataDirPaths(await writeMember(folder, "bbolt"));
  const files = plain();
  const rename = files.rename.bind(files);
  vi.spyOn(files, "rename").mockImplementation((from, to) =>
    to === paths.memberDir ? Promise.reject(new Error("injected")) : rename(from, to),
  );
  await expect(replaceMember(restoreOptions(folder, { files }), 0)).rejects.toThrow("injected");
  await expect(prepareMemberFiles(paths)).rejects.toThrow("a restore has moved this member");

  await replaceMember(restoreOptions(folder, { files: plain() }), 0);
  expect(await prepareMemberFiles(paths)).toEqual({ isRestored: true });
});

it("a start refuses a restore that has written only its separate WAL", async () => {
  const dataDir = temporaryFolder();
  fs.mkdirSync(path.join(dataDir, UNFINISHED));
  fs.writeFileSync(path.join(dataDir, UNFINISHED, WAL_DIR_FILE), "");
  await expect(prepareMemberFiles(dataDirPaths(dataDir))).rejects.toThrow("did not finish");
});

it("a start refuses the old WAL after a restore without --wal-dir", async () => {
  const { walDir } = dataDirPaths(await writeMember(temporaryFolder(), "bbolt"));
  const { wal } = await openWal(walDir, { index: RESTORED, term: 1 }, { clock: systemClock, logger });
  await wal.save({ term: 1, vote: 1n, commit: RESTORED + 1 }, [Entry.create({ term: 1, index: RESTORED + 1 })]);
  await wal.close();

  const restored = await writeMember(temporaryFolder(), "bbolt");
  await expect(prepareMemberFiles(dataDirPaths(restored, walDir))).rejects.toThrow("would undo a restore");
});

it("a start does not set aside etcd's database if that is ahead of the WAL", async () => {
  const paths = dataDirPaths(await writeMember(temporaryFolder(), "bbolt"));
  await expect(retireBoltFile(paths, RESTORED - 1, logger)).rejects.toThrow(`is at index ${RESTORED}, ahead of`);
  expect(fs.lstatSync(paths.boltFile).isFile()).toBe(true);
});
