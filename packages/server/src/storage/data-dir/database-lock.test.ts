import fs from "node:fs";
import { afterEach, describe, expect, it, vi } from "vitest";
import { systemFiles } from "../file-system.ts";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { dataDirPaths } from "./data-dir.ts";
import { lockForPatching, lockForWriting } from "./database-lock.ts";
import { openLocked } from "./file-locks.ts";

const SMB2 = 0xfe534d42;

afterEach(() => {
  vi.restoreAllMocks();
  removeFolders();
});

function member({ isOnSmb }: { isOnSmb: boolean }) {
  const paths = dataDirPaths(temporaryFolder());
  fs.mkdirSync(paths.snapDir, { recursive: true });
  fs.writeFileSync(paths.boltFile, "old");
  if (isOnSmb) vi.spyOn(fs.promises, "statfs").mockResolvedValue({ type: SMB2 } as fs.StatsFs);
  return paths;
}

async function isLocked(file: string): Promise<boolean> {
  const handle = await openLocked(file, { isExclusive: true });
  if (handle === "taken") return true;
  await handle?.close();
  return false;
}

describe.runIf(process.platform === "linux")("etcd's lock on the database", () => {
  it.each([false, true])("is held during a change in place, unless SMB (%s) would enforce it", async (isOnSmb) => {
    const paths = member({ isOnSmb });
    await using _lock = await lockForPatching(paths);
    expect(await isLocked(paths.boltFile)).toBe(!isOnSmb);
  });

  it.each([false, true])("is held during the rename, unless SMB (%s) would delete the open file", async (isOnSmb) => {
    const paths = member({ isOnSmb });
    const fresh = `${paths.boltFile}.tmp.defrag`;
    fs.writeFileSync(fresh, "new");
    const seen: boolean[] = [];
    const rename = async (from: string, to: string) => {
      if (to === paths.boltFile) seen.push(await isLocked(to));
      fs.renameSync(from, to);
    };

    await using lock = await lockForWriting(paths);
    await lock.replaceDatabase(fresh, paths.boltFile, { ...systemFiles, rename });
    expect([seen, fs.readFileSync(paths.boltFile, "utf8")]).toEqual([[!isOnSmb], "new"]);
  });

  it("spoils an old file that NFS keeps under a hidden name, so that no waiting etcd uses it", async () => {
    const paths = member({ isOnSmb: false });
    const hidden = `${paths.snapDir}/.nfs000000000004001200000001`;
    const lock = await lockForWriting(paths);
    fs.renameSync(paths.boltFile, hidden);
    await lock.release();
    expect(fs.readFileSync(hidden).every((byte) => byte === 0)).toBe(true);
  });
});
