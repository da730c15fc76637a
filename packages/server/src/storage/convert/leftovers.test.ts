import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { openBackend } from "../backend/index.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { systemFiles } from "../file-system.ts";
import { dispensableFiles } from "../offline/dispensable.ts";
import { defragDataDir, saveSnapshot, snapshotStatus } from "../offline/index.ts";
import {
  lmdbContent,
  logger,
  namesIn,
  openInline,
  plain,
  removeFolders,
  temporaryFolder,
  writeMember,
  writeSnapshotFile,
} from "../testing/small-members.ts";
import { finishReplacement } from "./leftovers.ts";

afterEach(() => {
  vi.restoreAllMocks();
  removeFolders();
});

async function member(kind: "bbolt" | "lmdb") {
  const folder = temporaryFolder();
  const dataDir = await writeMember(folder, kind);
  const paths = dataDirPaths(dataDir);
  const file = kind === "lmdb" ? paths.backendFile : paths.boltFile;
  const defrag = () => defragDataDir({ dataDir, logger, files: plain() });
  return { folder, dataDir, paths, file, defrag, hash: snapshotStatus(file).hash };
}

it.each(["db.replacement", "db.tmp.defrag"])("only defrag accepts %s beside an empty database", async (name) => {
  const { folder, dataDir, paths, file, defrag, hash } = await member("bbolt");
  fs.renameSync(file, path.join(paths.snapDir, name));
  fs.writeFileSync(file, "");

  const saving = saveSnapshot({ dataDir, snapshotPath: path.join(folder, "saved.db"), logger });
  await expect(saving).rejects.toThrow(`The complete database is ${path.join(paths.snapDir, name)}`);
  expect(dispensableFiles({ dataDir, walDir: "" })).toEqual([]);

  await defrag();
  expect([namesIn(paths.snapDir), snapshotStatus(file).hash]).toEqual([["db"], hash]);
});

it("defrag puts the kept file in place behind a link to another disk", async () => {
  const { folder, file, defrag, hash } = await member("bbolt");
  const elsewhere = path.join(folder, "elsewhere");
  fs.renameSync(file, `${elsewhere}.replacement`);
  fs.symlinkSync(elsewhere, file);
  await defrag();
  expect([fs.lstatSync(file).isSymbolicLink(), snapshotStatus(elsewhere).hash]).toEqual([true, hash]);
});

it("defrag removes a kept file that the database has caught up with, and refuses one that is ahead", async () => {
  const { paths, file, defrag } = await member("bbolt");
  fs.copyFileSync(file, `${file}.replacement`);
  await defrag();
  expect(namesIn(paths.snapDir)).toEqual(["db"]);

  await writeSnapshotFile(`${file}.replacement`, false);
  await expect(defrag()).rejects.toThrow("db.replacement is left from an earlier run, and has data that");
  expect(namesIn(paths.snapDir)).toEqual(["db", "db.replacement"]);
});

it("a start removes the partial file of an online defragmentation only beside a database with data", async () => {
  const { paths, file } = await member("lmdb");
  fs.copyFileSync(file, `${file}.tmp.1`);
  await (await openInline(file)).close();
  expect(namesIn(paths.snapDir)).toEqual(["db.lmdb"]);

  fs.renameSync(file, `${file}.tmp.1`);
  await (await openInline(file)).close();
  expect(namesIn(paths.snapDir)).toEqual(["db.lmdb", "db.lmdb.tmp.1"]);
});

it("a start removes a kept file that it cannot read only beside a database with data", async () => {
  const { paths, file } = await member("lmdb");
  fs.writeFileSync(`${file}.replacement`, "unreadable");
  await (await openInline(file)).close();
  expect(namesIn(paths.snapDir)).toEqual(["db.lmdb"]);

  fs.writeFileSync(`${file}.replacement`, "unreadable");
  fs.rmSync(file);
  await (await openInline(file)).close();
  expect(namesIn(paths.snapDir)).toEqual(["db.lmdb", "db.lmdb.replacement"]);
});

it.each([1, 2])(
  "an online defragmentation keeps all rows if %d renames remove the database and fail",
  async (count) => {
    const { paths, file } = await member("lmdb");
    const whole = await lmdbContent(file);
    const onFatal = vi.fn();
    const backend = await openBackend({ path: file, clock: systemClock, logger, commits: "inline", onFatal });
    const { rename } = systemFiles;
    let failures = 0;
    vi.spyOn(systemFiles, "rename").mockImplementation(async (from, to) => {
      if (to !== file || ++failures > count) return rename(from, to);
      fs.rmSync(to, { force: true });
      throw Object.assign(new Error("injected"), { code: "EIO" });
    });

    const error = await backend.defragment().then(
      () => undefined,
      (thrown) => thrown,
    );
    // A member whose file has no name must not go on.
    expect([error !== undefined, onFatal.mock.calls.length]).toEqual([count === 2, count - 1]);
    await backend.close().catch(() => {});

    await finishReplacement(paths, systemFiles, logger);
    expect([await lmdbContent(file), namesIn(paths.snapDir)]).toEqual([whole, ["db.lmdb"]]);
  },
);
