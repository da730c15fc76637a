import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { type Backend, openBackend } from "../backend/index.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { systemFiles } from "../file-system.ts";
import { dispensableFiles } from "../offline/dispensable.ts";
import { defragDataDir, migrateEngine, saveSnapshot, snapshotStatus, verifyDataDir } from "../offline/index.ts";
import { metaKeys } from "../schema/meta.ts";
import { revisionKey } from "../schema/revision.ts";
import {
  keyRows,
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
import { finishReplacement, keptCopiesIn } from "./leftovers.ts";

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

it("finds a kept file once, although `db` is a link to its database", async () => {
  const { paths, file } = await member("lmdb");
  fs.rmSync(paths.boltFile, { force: true });
  fs.symlinkSync("db.lmdb", paths.boltFile);
  fs.copyFileSync(file, `${file}.replacement`);
  expect(keptCopiesIn(path.relative(".", paths.snapDir))).toHaveLength(1);
});

it("defrag puts the kept file in place behind a link to another disk", async () => {
  const { folder, file, defrag, hash } = await member("bbolt");
  const elsewhere = path.join(folder, "elsewhere");
  fs.renameSync(file, `${elsewhere}.replacement`);
  fs.symlinkSync(elsewhere, file);
  await defrag();
  expect([fs.lstatSync(file).isSymbolicLink(), snapshotStatus(elsewhere).hash]).toEqual([true, hash]);
});

it.each(["bbolt", "lmdb"] as const)(
  "defrag removes a kept %s file whose rows are all in the database",
  async (kind) => {
    const { dataDir, paths, file, defrag } = await member(kind);
    fs.copyFileSync(file, `${file}.replacement`);
    expect(JSON.stringify((await verifyDataDir({ dataDir, walDir: "" })).findings)).toContain("has all its rows");
    await defrag();
    expect(namesIn(paths.snapDir)).toEqual([path.basename(file)]);
  },
);

it.each([
  ["lacks a row", (tx) => tx.delete("key", revisionKey(5, 0))],
  ["has another row of the same revision", (tx) => tx.put("key", revisionKey(5, 0), keyRows()[0]?.[1] as Uint8Array)],
  ["lacks a lease", (tx) => tx.delete("lease", Buffer.from("0000000000000007", "hex"))],
] satisfies [string, Parameters<Backend["write"]>[0]][])(
  "each job keeps a replacement and goes on if the database is ahead, but %s",
  async (_, change) => {
    const { dataDir, paths, file } = await member("lmdb");
    const copy = fs.readFileSync(file);
    const backend = await openInline(file);
    backend.write((tx) => {
      change(tx);
      tx.put("meta", metaKeys.consistentIndex, Buffer.from("00000000000000ff", "hex"));
    });
    fs.writeFileSync(`${file}.replacement`, copy);
    await backend.defragment();
    await backend.close();

    await (await openInline(file)).close();
    const warn = vi.fn();
    const options = { dataDir, walDir: "", logger: { ...logger, warn }, files: plain() };
    await defragDataDir(options);
    expect(warn).toHaveBeenCalledWith(expect.stringMatching(/at revision 60, and .* at revision 60/), {
      path: `${file}.replacement`,
    });
    await migrateEngine({ ...options, to: "bbolt" });

    expect(namesIn(paths.snapDir)).toEqual(["db", "db.lmdb.replacement"]);
    expect(fs.readFileSync(`${file}.replacement`).equals(copy)).toBe(true);
    expect(dispensableFiles(options)).toEqual([]);
  },
);

it("defrag keeps a complete temporary file that is ahead, beside an earlier kept file", async () => {
  const { paths, file, defrag } = await member("bbolt");
  fs.writeFileSync(`${file}.replacement`, "unreadable");
  await writeSnapshotFile(`${file}.tmp.defrag`, false);
  await defrag();
  expect(namesIn(paths.snapDir)).toEqual(["db", "db.2.replacement", "db.replacement"]);

  fs.rmSync(file);
  await defrag();
  expect(namesIn(paths.snapDir)).toEqual(["db", "db.replacement"]);
});

it.each(["tmp.defrag", "replacement"])("db.lmdb.%s never takes the place of etcd's database", async (ending) => {
  const { dataDir, paths, file, defrag } = await member("lmdb");
  const copy = fs.readFileSync(file);
  fs.writeFileSync(`${file}.${ending}`, copy);
  await migrateEngine({ dataDir, walDir: "", logger, files: plain(), to: "bbolt" });
  expect(namesIn(paths.snapDir)).toEqual(["db"]);

  // The migration of an earlier release has left it.
  fs.writeFileSync(`${file}.${ending}`, copy);
  expect([(await defrag()).backend, fs.existsSync(file)]).toEqual(["bbolt", false]);
});

it("a copy that is behind the newest raft snapshot does not take the place of a lost database", async () => {
  const { paths, file, defrag } = await member("bbolt");
  fs.renameSync(file, `${file}.replacement`);
  fs.writeFileSync(path.join(paths.snapDir, "0000000000000002-0000000000000100.snap"), "");
  await expect(defrag()).rejects.toThrow("no such file or directory");
  expect(namesIn(paths.snapDir)).toEqual(["db.replacement"]);
});

it("a copy does not take the place of a database that cannot be read", async () => {
  const { paths, file } = await member("bbolt");
  fs.renameSync(file, `${file}.replacement`);
  fs.writeFileSync(file, "unreadable");
  await finishReplacement(paths, plain(), logger);
  expect(namesIn(paths.snapDir)).toEqual(["db", "db.replacement"]);
});

it("migrate does not overwrite its earlier result with a database that has no data", async () => {
  const { dataDir, paths, file, hash } = await member("bbolt");
  const earlier = `${file}.tmp.migrate`;
  fs.renameSync(file, earlier);
  await (await openInline(paths.backendFile)).close();

  const migration = migrateEngine({ dataDir, walDir: "", logger, files: plain(), to: "bbolt" });
  await expect(migration).rejects.toThrow(`${earlier} is left from an earlier run`);
  expect(snapshotStatus(earlier).hash).toBe(hash);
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

it("a start keeps a replacement that it cannot read", async () => {
  const { paths, file } = await member("lmdb");
  fs.writeFileSync(`${file}.replacement`, "unreadable");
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
