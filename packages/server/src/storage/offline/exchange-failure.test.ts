import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { digestOf } from "../testing/kept-member.ts";
import { plain, removeFolders, restoreOptions, temporaryFolder, writeSnapshotFile } from "../testing/small-members.ts";
import { replaceMember } from "./replace.ts";
import { restoreSnapshot } from "./restore.ts";

afterEach(removeFolders);

async function staged(log: string) {
  const folder = temporaryFolder();
  const files = plain();
  const options = restoreOptions(folder, { backend: "bbolt", walDir: log && path.join(folder, log), files });
  await writeSnapshotFile(options.snapshotPath);
  await restoreSnapshot(options);

  const rename = files.rename.bind(files);
  const refuseRenames = (code: string, matches: (from: string, to: string) => boolean) =>
    vi
      .spyOn(files, "rename")
      .mockImplementation((from, to) =>
        matches(from, to) ? Promise.reject(Object.assign(new Error(code), { code })) : rename(from, to),
      );
  const replace = () => replaceMember({ ...options, initialClusterToken: "new" }, 0);
  return { files, paths: dataDirPaths(options.dataDir, options.walDir), refuseRenames, replace };
}

it.each(["", "log"])(
  "a restore that cannot move the old member has changed nothing, with --wal-dir=%s",
  async (log) => {
    const { paths, refuseRenames, replace } = await staged(log);
    const before = digestOf(paths);
    refuseRenames("EXDEV", (from) => [paths.memberDir, paths.snapDir].includes(from));

    await expect(replace()).rejects.toThrow(/Nothing was changed: .* still has the old data$/);
    expect([fs.readdirSync(paths.dataDir), digestOf(paths)]).toEqual([["member"], before]);
  },
);

it.each([
  ["EIO", "Do not start etcd: run this command again"],
  ["EROFS", "Do not start etcd: remove the cause of this error, and then run"],
])("a restore that %s stops halfway names the old data, and can be finished", async (code, advice) => {
  const { paths, refuseRenames, replace } = await staged("");
  const refusal = refuseRenames(code, (_from, to) => to === paths.memberDir);
  const kept = `${paths.memberDir}.replaced-19700101T000000Z`;
  await expect(replace()).rejects.toThrow(`The old data is in ${kept}. ${advice}`);

  refusal.mockRestore();
  expect((await replace()).keptDir).toBe(kept);
});

it("a restore whose last sync fails says that the restored data is in place", async () => {
  const { files, paths, replace } = await staged("");
  const { ino } = fs.statSync(paths.memberDir);
  vi.spyOn(files, "syncDirectory").mockImplementation(async () => {
    if (fs.statSync(paths.memberDir).ino !== ino) throw new Error("injected");
  });
  await expect(replace()).rejects.toThrow(`The restored data is in ${paths.memberDir}, but may not survive`);
});
