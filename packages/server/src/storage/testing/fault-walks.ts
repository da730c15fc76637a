/**
 * Injects faults at every file operation of the offline commands; checks what is left, and that the next run succeeds.
 * The run without a fault must obey the rule of durability.
 * Each function defines one test for each case. A test runs its command up to some hundred times.
 */
import fs from "node:fs";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { MIGRATION_NOTE } from "../data-dir/migration-note.ts";
import { durabilityProblems } from "./durability.ts";
import { type Fault, FaultyFiles, fits } from "./faulty-files.ts";
import {
  boltContent,
  checkRestored,
  lmdbContent,
  logger,
  namesIn,
  plain,
  removeFolders,
  restoreOptions,
  temporaryFolder,
  writeLmdb,
  writeMember,
  writeSnapshotFile,
} from "./small-members.ts";
import { digestOf, hasWhole } from "./kept-member.ts";
import { findOldMember, replaceMember } from "../offline/replace.ts";
import { validSnapshots } from "../wal/index.ts";
import {
  backupDataDir,
  defragDataDir,
  migrateEngine,
  parseTargetVersion,
  restoreSnapshot,
  saveSnapshot,
  snapshotStatus,
  verifyDataDir,
} from "../offline/index.ts";
import { migrateVersion } from "./migrate-version.ts";

type Engine = "lmdb" | "bbolt";

/** Allows for hundreds of runs on a busy machine. */
const WALK_LIMIT_MS = 300_000;

/** The operation has an effect, and reports EIO. */
const PARTIAL_FAULTS: readonly Fault[] = ["lateError", "halfRename", "halfRenameForGood"];
const faults: readonly Fault[] = ["kill", "ENOSPC", "EIO", "shortWrite", ...PARTIAL_FAULTS];

/** One command under test, in its own directory. */
interface Trial {
  /** Resets everything before a run. */
  prepare(): Promise<void>;
  attempt(files: FaultyFiles): Promise<void>;
  /** Checks the result of a run with a fault. */
  check(place: string): Promise<void>;
}

/**
 * Runs a trial once for every operation of a fault-free run, with each kind of fault. The kinds run in parallel,
 * because most of the time is spent waiting for the disk. Returns the number of operations.
 */
async function atEveryStep(begin: () => Promise<Trial>, kinds: readonly Fault[] = faults): Promise<number> {
  onTestFinished(removeFolders);
  const walks = await Promise.allSettled(kinds.map(async (fault) => withFaults(fault, await begin())));
  // Wait for all of them before reporting a failure, because a failure ends the test and removes the folders.
  const totals = walks.map((walk) => {
    if (walk.status === "rejected") throw walk.reason;
    return walk.value;
  });
  return Math.min(...totals);
}

async function withFaults(fault: Fault, { prepare, attempt, check }: Trial): Promise<number> {
  await prepare();
  const counting = new FaultyFiles();
  await attempt(counting);
  expect(durabilityProblems(counting.operations)).toEqual([]);
  const total = counting.operations.length;
  for (let at = 1; at <= total; at++) {
    if (!fits(fault, counting.operations[at - 1] ?? "")) continue;
    await prepare();
    const files = new FaultyFiles(fault, at);
    const error = await attempt(files).then(
      () => undefined,
      (thrown: Error) => thrown,
    );
    // Report the operation too: the WAL preallocates its next segment in parallel, so the order varies. The WAL
    // ignores a failed preallocation.
    const operation = files.operations[at - 1] ?? "none";
    const place = `${fault} at ${at}, ${operation}`;
    const isAheadOfNeed = /^write zeros \S*wal\/| \S*wal(?:\.restoring)?\/\d+\.tmp$|^none$/.test(operation);
    const isTidying = /^removeTree \S*\.restoring/.test(operation);
    const isRename = operation.startsWith("rename");
    // The command finds out that the rename is done.
    if (fault === "lateError" && isRename) expect(error, place).toBeUndefined();
    else if (!isAheadOfNeed && !isTidying && fits(fault, operation) && (error || fault !== "halfRename")) {
      expect(error?.message ?? "no error", place).toMatch(/injected|killed|write|input\/output error/);
    }
    await check(place);
  }
  return total;
}

export const defragFaults = (...cases: Engine[]): void =>
  it.each(cases)(
    "defrag (%s): keeps all rows, and the next run succeeds",
    async (kind) => {
      const steps = await atEveryStep(async () => {
        const folder = temporaryFolder();
        const dataDir = path.join(folder, "data");
        const paths = dataDirPaths(dataDir);
        const file = kind === "lmdb" ? paths.backendFile : paths.boltFile;
        const content = () => (kind === "lmdb" ? lmdbContent(file) : Promise.resolve(boltContent(file)));
        const prepare = async () => {
          fs.rmSync(dataDir, { recursive: true, force: true });
          fs.mkdirSync(paths.snapDir, { recursive: true });
          fs.mkdirSync(paths.walDir);
          if (kind === "lmdb") await writeLmdb(file);
          else await writeSnapshotFile(file, false);
          fs.chmodSync(file, 0o640);
        };
        await prepare();
        const whole = await content();
        return {
          prepare,
          attempt: async (files) => void (await defragDataDir({ dataDir, logger, files })),
          check: async () => {
            // Temporary files are removed by the next run or the next start of the server.
            const leftovers = fs.readdirSync(paths.snapDir).filter((name) => name.includes(".tmp"));
            expect(leftovers.length).toBeLessThanOrEqual(2);
            const result = await defragDataDir({ dataDir, logger });
            expect(result.path).toBe(file);
            expect(await content()).toEqual(whole);
            expect(fs.statSync(file).mode & 0o777).toBe(0o640);
            expect(namesIn(paths.snapDir)).toEqual([path.basename(file)]);
          },
        };
      });
      expect(steps).toBeGreaterThanOrEqual(4);
    },
    WALK_LIMIT_MS,
  );

export const restoreFaults = (...cases: [engine: Engine, walDir: string][]): void =>
  it.each(cases)(
    "restore (%s, log in %j): leaves no member or a complete one, and the next run succeeds",
    async (backend, wal) => {
      const steps = await atEveryStep(async () => {
        const folder = temporaryFolder();
        const dataDir = path.join(folder, "data");
        const walDir = wal === "" ? "" : path.join(folder, wal);
        await writeSnapshotFile(path.join(folder, "s.db"));
        const options = restoreOptions(folder, { backend, walDir });
        return {
          prepare: async () => {
            fs.rmSync(dataDir, { recursive: true, force: true });
            fs.rmSync(path.join(folder, "w"), { recursive: true, force: true });
          },
          attempt: async (files) => void (await restoreSnapshot({ ...options, files })),
          check: async (place) => {
            const isThere = fs.existsSync(path.join(dataDir, "member"));
            if (!isThere) await expect(restoreSnapshot({ ...options, files: plain() }), place).resolves.toBeDefined();
            await checkRestored(dataDir, walDir || undefined, backend);
            expect(fs.readdirSync(dataDir), place).toEqual(["member"]);
            if (walDir !== "") expect(fs.readdirSync(path.dirname(walDir))).toEqual(["wal"]);
          },
        };
      });
      expect(steps).toBeGreaterThan(15);
    },
    WALK_LIMIT_MS,
  );

export const inPlaceFaults = (...walDirs: string[]): void =>
  it.each(walDirs)(
    "restore in place (log in %j): keeps the old member whole, and the next run finds it and succeeds",
    async (wal) => {
      const trial = async (): Promise<Trial> => {
        const folder = temporaryFolder();
        const options = restoreOptions(folder, { backend: "bbolt", walDir: wal && path.join(folder, wal) });
        const paths = dataDirPaths(options.dataDir, options.walDir);
        await writeSnapshotFile(options.snapshotPath);
        await restoreSnapshot({ ...options, files: plain() });
        const restored = digestOf(paths);
        let old = "";
        const check = async (place: string) => {
          expect(hasWhole(paths, old), place).toBe(true);
          expect((await findOldMember(options, 0))?.database, place).toBeDefined();
          await replaceMember({ ...options, files: plain() }, 0);
          expect(hasWhole(paths, old), place).toBe(true);
          expect(digestOf(paths), place).toBe(restored);
          expect(fs.readdirSync(folder, { recursive: true }).join(), place).not.toContain(".restoring");
        };
        return {
          check,
          prepare: async () => {
            for (const name of ["data", "w"]) fs.rmSync(path.join(folder, name), { recursive: true, force: true });
            await restoreSnapshot({ ...options, initialClusterToken: "old", files: plain() });
            old = digestOf(paths);
          },
          attempt: async (files) =>
            void (await replaceMember({ ...options, files }, 0).catch((error: Error) =>
              Promise.reject(error.cause ?? error),
            )),
        };
      };
      expect(await atEveryStep(trial, ["kill", "ENOSPC", ...PARTIAL_FAULTS])).toBeGreaterThan(20);
    },
    WALK_LIMIT_MS,
  );

export const engineChangeFaults = (...cases: [from: Engine, to: Engine][]): void =>
  it.each(cases)(
    "migrate (%s to %s): leaves a complete database in use, and the next run finishes the migration",
    async (from, to) => {
      const steps = await atEveryStep(async () => {
        const folder = temporaryFolder();
        const dataDir = await writeMember(folder, from);
        const paths = dataDirPaths(dataDir);
        const [old, fresh] =
          from === "lmdb" ? [paths.backendFile, paths.boltFile] : [paths.boltFile, paths.backendFile];
        const hash = snapshotStatus(old).hash;
        fs.chmodSync(old, 0o640);
        const original = fs.readFileSync(old);
        const migrate = { dataDir, walDir: "", logger, to };
        return {
          prepare: async () => {
            for (const name of fs.readdirSync(paths.snapDir)) {
              if (!name.endsWith(".snap")) fs.rmSync(path.join(paths.snapDir, name), { recursive: true });
            }
            fs.writeFileSync(old, original, { mode: 0o640 });
            fs.chmodSync(old, 0o640);
          },
          attempt: async (files) => void (await migrateEngine({ ...migrate, files })),
          check: async (place) => {
            const active = fs.existsSync(paths.backendFile) ? paths.backendFile : paths.boltFile;
            expect(snapshotStatus(active).hash, place).toBe(hash);
            await migrateEngine({ ...migrate, files: plain() });
            expect(namesIn(paths.snapDir), place).toEqual([path.basename(fresh)]);
            expect(fs.existsSync(path.join(paths.snapDir, MIGRATION_NOTE)), place).toBe(to === "lmdb");
            expect(snapshotStatus(fresh).hash, place).toBe(hash);
            expect(fs.statSync(fresh).mode & 0o777).toBe(0o640);
            expect((await verifyDataDir({ dataDir, walDir: "" })).verdict, place).toBe("clean");
          },
        };
      });
      expect(steps).toBeGreaterThan(8);
    },
    WALK_LIMIT_MS,
  );

export const versionChangeFaults = (...cases: Engine[]): void =>
  it.each(cases)(
    "migrate --target-version (%s): leaves the database at one version or the other",
    async (backend) => {
      await atEveryStep(async () => {
        const folder = temporaryFolder();
        const dataDir = await writeMember(folder, backend);
        const paths = dataDirPaths(dataDir);
        const file = backend === "lmdb" ? paths.backendFile : paths.boltFile;
        const original = fs.readFileSync(file);
        const start = snapshotStatus(file);
        const up = { dataDir, walDir: "", logger, force: false, target: parseTargetVersion("3.6") };
        await migrateVersion(up);
        const upgraded = snapshotStatus(file);
        return {
          prepare: async () => {
            fs.rmSync(`${file}-lock`, { force: true });
            fs.writeFileSync(file, original);
          },
          attempt: async (files) => void (await migrateVersion({ ...up, files })),
          check: async (place) => {
            expect([start.hash, upgraded.hash], place).toContain(snapshotStatus(file).hash);
            await migrateVersion(up);
            expect(snapshotStatus(file).hash, place).toBe(upgraded.hash);
            expect((await verifyDataDir({ dataDir, walDir: "" })).verdict, place).toBe("clean");
          },
        };
      });
    },
    WALK_LIMIT_MS,
  );

export const saveFaults = (...cases: Engine[]): void =>
  it.each(cases)(
    "save (%s): leaves the earlier snapshot or a complete new one",
    async (backend) => {
      await atEveryStep(async () => {
        const folder = temporaryFolder();
        const dataDir = await writeMember(folder, backend);
        const snapshotPath = path.join(folder, "saved.db");
        const paths = dataDirPaths(dataDir);
        const { hash } = snapshotStatus(backend === "lmdb" ? paths.backendFile : paths.boltFile);
        return {
          prepare: async () => void (await saveSnapshot({ dataDir, snapshotPath, logger, files: plain() })),
          attempt: async (files) => void (await saveSnapshot({ dataDir, snapshotPath, logger, files })),
          check: async (place) => {
            // Not even a second run that fails may take the last copy.
            await expect(
              saveSnapshot({ dataDir, snapshotPath, logger, files: new FaultyFiles("EIO", 1) }),
            ).rejects.toThrow();
            const left = [snapshotPath, `${snapshotPath}.part.kept`].find((file) => fs.existsSync(file)) ?? "none";
            expect(snapshotStatus(left).hash, place).toBe(hash);
            await saveSnapshot({ dataDir, snapshotPath, logger, files: plain() });
            expect(fs.readdirSync(folder).sort(), place).toEqual(["data", "s.db", "saved.db"]);
            expect(snapshotStatus(snapshotPath).hash, place).toBe(hash);
          },
        };
      });
    },
    WALK_LIMIT_MS,
  );

export const backupFaults = (...walDirs: string[]): void =>
  it.each(walDirs)(
    "backup (log in %j): leaves the member unchanged and no copy or a complete one, and the next run succeeds",
    async (wal) => {
      await atEveryStep(
        async () => {
          const folder = temporaryFolder();
          const dataDir = await writeMember(folder, "lmdb");
          const { backendFile } = dataDirPaths(dataDir);
          const before = fs.readFileSync(backendFile);
          const backupDir = path.join(folder, "backup");
          const backupWalDir = wal === "" ? "" : path.join(folder, wal);
          const common = { dataDir, walDir: "", backupDir, backupWalDir, withV3: true } as const;
          const options = { ...common, backend: "lmdb", logger } as const;
          const paths = dataDirPaths(backupDir, backupWalDir);
          return {
            prepare: async () => {
              fs.rmSync(backupDir, { recursive: true, force: true });
              fs.rmSync(path.join(folder, "w"), { recursive: true, force: true });
            },
            attempt: (files) =>
              backupDataDir({ ...options, files }).catch((error: Error) => Promise.reject(error.cause ?? error)),
            check: async (place) => {
              expect(fs.readFileSync(backendFile).equals(before), place).toBe(true);
              const isThere = fs.existsSync(paths.memberDir);
              if (!isThere) await expect(backupDataDir({ ...options, files: plain() }), place).resolves.toBeUndefined();
              expect(snapshotStatus(paths.backendFile).revision, place).toBe(60);
              expect((await validSnapshots(paths.walDir)).at(-1)?.index, place).toBe(2);
              expect(fs.readdirSync(backupDir), place).toEqual(["member"]);
            },
          };
        },
        wal === "" ? faults : ["kill", "lateError"],
      );
    },
    WALK_LIMIT_MS,
  );
