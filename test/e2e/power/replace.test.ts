/** Cuts the power at each step of a restore in place. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { dataDirPaths } from "../../../packages/server/src/storage/data-dir/data-dir.ts";
import { restoreSnapshot, verifyDataDir } from "../../../packages/server/src/storage/offline/index.ts";
import { findOldMember, replaceMember } from "../../../packages/server/src/storage/offline/replace.ts";
import { digestOf, hasWhole } from "../../../packages/server/src/storage/testing/kept-member.ts";
import {
  plain,
  restoreOptions,
  writeSnapshotFile,
} from "../../../packages/server/src/storage/testing/small-members.ts";
import { Random } from "../harness/traffic.ts";
import { Disks, readLog } from "./disk.ts";
import { fastFolder, mountUnsupportedReason, RecordedMount } from "./mount.ts";
import { nowNs } from "./writes.ts";

const LOSSES = [
  { content: "torn", names: "journal" },
  { content: "nothing", names: "posix" },
] as const;

it.skipIf(mountUnsupportedReason()).each(["", "log"])(
  "a restore in place (log on the disk %j) keeps the old member through a power cut, and a second run succeeds",
  async (log) => {
    const folder = fs.mkdtempSync(path.join(fastFolder, "replace-"));
    using _removal = { [Symbol.dispose]: () => fs.rmSync(folder, { recursive: true, force: true }) };
    const optionsIn = (root: string) =>
      restoreOptions(folder, {
        files: plain(),
        backend: "bbolt",
        dataDir: `${root}/data`,
        walDir: log && `${root}/${log}`,
      });
    const pathsIn = (root: string) => dataDirPaths(`${root}/data`, optionsIn(root).walDir);
    const record = async () => {
      await using mount = await RecordedMount.open(folder);
      const options = optionsIn(mount.path);
      await writeSnapshotFile(options.snapshotPath);
      await restoreSnapshot({ ...options, initialClusterToken: "old" });
      const [old, startNs] = [digestOf(pathsIn(mount.path)), nowNs()];
      await replaceMember(options, 0);
      return { old, startNs, restored: digestOf(pathsIn(mount.path)), file: mount.log };
    };
    const { old, restored, startNs, file } = await record();
    const [disks, random, root] = [new Disks(), new Random(1), path.join(folder, "cut")];
    const cut = (how: (typeof LOSSES)[number]) => {
      fs.rmSync(root, { recursive: true, force: true });
      for (const name of disks.names) disks.save(name, path.join(root, name), how, random);
    };
    let cuts = 0;
    for (const change of readLog(fs.readFileSync(file))) {
      disks.step(change);
      if (change.nanoseconds < startNs || !"rud".includes(change.operation)) continue;
      for (const how of LOSSES) {
        const place = `${how.names} after ${change.operation} ${change.path}`;
        cut(how);
        expect(hasWhole(pathsIn(root), old), place).toBe(true);
        expect((await findOldMember(optionsIn(root), 0))?.database, place).toBeDefined();
        await replaceMember(optionsIn(root), 0);
        expect([hasWhole(pathsIn(root), old), digestOf(pathsIn(root))], place).toEqual([true, restored]);
        cuts++;
      }
    }
    expect(cuts).toBeGreaterThan(40);
    cut(LOSSES[1]);
    expect([digestOf(pathsIn(root)), (await verifyDataDir(optionsIn(root))).verdict]).toEqual([restored, "clean"]);
  },
);
