/** What each command that changes a member must refuse, leaving the member as it was. */
import fs from "node:fs";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { InternalRaftRequest, Request } from "../../pb/etcdserverpb.ts";
import { Entry } from "../../pb/raftpb.ts";
import { type DataDirPaths, dataDirPaths } from "../data-dir/data-dir.ts";
import * as fileLocks from "../data-dir/file-locks.ts";
import { lockDataDir } from "../data-dir/lock.ts";
import { metaKeys } from "../schema/meta.ts";
import type { FaultyFiles } from "../testing/faulty-files.ts";
import { listUsedPageAsFree } from "../testing/free-list.ts";
import { digestOf } from "../testing/kept-member.ts";
import {
  logger,
  openInline,
  plain,
  removeFolders,
  restoreOptions,
  temporaryFolder,
  writeMember,
} from "../testing/small-members.ts";
import { openWal } from "../wal/index.ts";
import { defragDataDir, migrateEngine, parseTargetVersion, type RestoreOptions } from "./index.ts";
import { migrateVersion } from "../testing/migrate-version.ts";
import { checkReplacement, findOldMember, replaceMember } from "./replace.ts";
import * as decide from "./version/decide.ts";

/** The index of the restored member, which has one peer. */
const RESTORED = 2;
const V2_PUT = Request.encode(Request.create({ id: 1n, method: "PUT", path: "/1/k" }));

let options: RestoreOptions & { readonly files: FaultyFiles };
let paths: DataDirPaths;

beforeEach(async () => {
  const folder = temporaryFolder();
  paths = dataDirPaths(await writeMember(folder, "bbolt"));
  options = { ...restoreOptions(folder, { backend: "bbolt", initialClusterToken: "new" }), files: plain() };
});
afterEach(() => {
  vi.restoreAllMocks();
  removeFolders();
});

async function expectRefusal(command: () => Promise<unknown>, reason: RegExp): Promise<void> {
  const database = fs.existsSync(paths.backendFile) ? paths.backendFile : paths.boltFile;
  const state = () => [
    digestOf(paths),
    fs.statSync(database).ino,
    fs.statSync(database).mtimeMs,
    fs.readdirSync(paths.dataDir),
  ];
  const before = state();
  await expect(command()).rejects.toThrow(reason);
  expect(state()).toEqual(before);
}

const toVersion = (version: string, more: object = {}) =>
  migrateVersion({ ...options, target: parseTargetVersion(version), force: false, ...more });
const toLmdb = (more: object = {}) => migrateEngine({ ...options, to: "lmdb", ...more });

/** Appends committed entries, which the database has not applied. */
async function commit(...requests: Uint8Array[]): Promise<void> {
  const { wal } = await openWal(paths.walDir, { index: RESTORED, term: 1 }, { clock: systemClock, logger });
  const entries = requests.map((data, i) => Entry.create({ term: 1, index: RESTORED + 1 + i, data }));
  await wal.save({ term: 1, vote: 1n, commit: RESTORED + entries.length }, entries);
  await wal.close();
}

async function setMeta(key: Uint8Array, value: number): Promise<void> {
  await toLmdb();
  await using backend = await openInline(paths.backendFile);
  backend.write((tx) => tx.put("meta", key, Uint8Array.of(0, 0, 0, 0, 0, 0, 0, value)));
}

const settingVersion = (ver: string): Uint8Array =>
  InternalRaftRequest.encode(InternalRaftRequest.create({ clusterVersionSet: { ver } }));

describe.each<[string, (more?: object) => Promise<unknown>]>([
  ["defrag", (more) => defragDataDir({ ...options, ...more })],
  ["migrate --to", toLmdb],
  ["migrate --target-version", (more) => toVersion("3.6", more)],
  ["restore --replace", (more) => replaceMember({ ...options, ...more }, 0)],
])("%s", (_, command) => {
  /** Returns a function that tells whether the command is past its first checks. */
  function watchWork(): () => boolean {
    const deciding = vi.spyOn(decide, "decideMigration");
    return () => deciding.mock.calls.length > 0 || options.files.operations.some((each) => each.startsWith("write"));
  }

  it("refuses a running member before it writes anything", async () => {
    await using _server = await lockDataDir(paths);
    await expectRefusal(command, /in use/);
    expect(options.files.operations).toEqual([]);
  });

  it("refuses a member that etcd has opened while the command was working", async () => {
    const hasBegun = watchWork();
    vi.spyOn(fileLocks, "findLockedFile").mockImplementation(async ({ memberDir }) =>
      hasBegun() && memberDir === paths.memberDir ? "locked by etcd" : undefined,
    );
    await expectRefusal(command, /locked by etcd/);
  });

  it("changes nothing once it has been interrupted", async () => {
    await expectRefusal(() => command({ signal: AbortSignal.abort() }), /abort/);
  });
});

it.each(Object.entries({ replaceMember, checkReplacement }))(
  "%s() refuses a disk without room for the database or etcd's WAL",
  async (_, job) => {
    await expectRefusal(() => job({ ...options, freeBytes: () => 1_000 }, 0), /^not enough space(?!: etcd reserves)/);
    await expectRefusal(() => job({ ...options, freeBytes: () => 100e6 }, 0), /etcd reserves/);
  },
);

it("a restore in place refuses a database folder that is a link", async () => {
  fs.renameSync(paths.snapDir, `${paths.dataDir}-snap`);
  fs.symlinkSync(`${paths.dataDir}-snap`, paths.snapDir);
  await expect(findOldMember(options, 0)).rejects.toThrow(/is a link or a mount point/);
});

it("a restore in place refuses a link to a WAL whose disk is not mounted", async () => {
  fs.rmSync(paths.walDir, { recursive: true });
  fs.symlinkSync(path.join(paths.dataDir, "unmounted"), paths.walDir);
  await expect(findOldMember(options, 0)).rejects.toThrow(/unmounted, which does not exist/);
});

it("migrate --to refuses a member whose WAL cannot be read", async () => {
  for (const name of fs.readdirSync(paths.walDir)) fs.writeFileSync(path.join(paths.walDir, name), "not a WAL at all");
  await expectRefusal(toLmdb, /wal|log/i);
});

it("migrate --to deletes a database of the other format only if it has the same content", async () => {
  const old = fs.readFileSync(paths.boltFile);
  await toLmdb();
  fs.writeFileSync(paths.boltFile, old);
  await toLmdb({ isDryRun: true });
  expect(fs.existsSync(paths.boltFile)).toBe(true);
  await setMeta(metaKeys.term, 2);
  expect(fs.existsSync(paths.boltFile)).toBe(false);

  for (const other of [old, Buffer.from("unreadable")]) {
    fs.writeFileSync(paths.boltFile, other);
    await toLmdb();
    expect(fs.readFileSync(paths.boltFile).equals(other)).toBe(true);
  }
});

it.each<[string, (more?: object) => Promise<unknown>]>([
  ["--to lmdb", toLmdb],
  ["--target-version 3.6", (more) => toVersion("3.6", more)],
])("migrate %s loses keys of the v2 API only with --drop-v2-keys", async (_, command) => {
  await commit(V2_PUT);
  await expectRefusal(command, /1 key of the v2 API/);
  expect(await command({ dropsV2Keys: true })).toMatchObject({ isChanged: true });
});

it("migrate lowers the version of a member with peers only with --cluster-stopped", async () => {
  await commit(settingVersion("3.6.0"));
  await setMeta(metaKeys.consistentIndex, RESTORED + 1);
  await expectRefusal(
    () => toVersion("3.5"),
    /has run at cluster version 3\.6.*without an outage.*downgrade enable 3\.5/s,
  );
  expect(await toVersion("3.5", { isClusterStopped: true })).toMatchObject({ isChanged: true });
});

it("migrate skips a version only with --cluster-stopped", async () => {
  await commit(settingVersion("3.5.0"), Request.encode(Request.create({ id: 1n, method: "QGET" })));
  await setMeta(metaKeys.consistentIndex, RESTORED + 2);
  await expectRefusal(() => toVersion("3.7"), /cannot run beside its members/);
  expect(await toVersion("3.7", { isClusterStopped: true })).toMatchObject({ isChanged: true });
});

it("migrate has the stopped member started before the others are restarted without the v2 API", async () => {
  await commit(settingVersion("3.5.0"), Request.encode(Request.create({ id: 1n, method: "QGET" })));
  await expectRefusal(() => toVersion("3.6"), /Start the member.*Remove --enable-v2.*one at a time/);
});

it("migrate refuses an unapplied entry on which the target would exit", async () => {
  await commit(settingVersion("3.6.0"));
  await expectRefusal(() => toVersion("3.5", { isClusterStopped: true }), /before it had applied entry 3/);
});

it.each([
  ["is ahead of its WAL", metaKeys.consistentIndex, 9, /the database is at index 9/],
  ["is from before etcd 3.5", metaKeys.term, 0, /missing term information/],
  ["has an invalid storage version", metaKeys.storageVersion, 0, /storage version .* is invalid/],
])("migrate refuses a database that %s", async (_, key, value, reason) => {
  await setMeta(key, value);
  await expectRefusal(() => toVersion("3.6"), reason);
});

it("migrate refuses a database that lists a used page as free, until it is defragmented", async () => {
  await setMeta(metaKeys.term, 1);
  listUsedPageAsFree(paths.backendFile);
  for (const isDryRun of [true, false]) await expectRefusal(() => toVersion("3.6", { isDryRun }), /etcdutl defrag/);
  await defragDataDir(options);
  expect(await toVersion("3.6")).toMatchObject({ isChanged: true });
});

it("migrate refuses the WAL of another cluster", async () => {
  const database = fs.readFileSync(paths.boltFile);
  await replaceMember(options, 0);
  fs.writeFileSync(paths.boltFile, database);
  await expectRefusal(() => toVersion("3.6"), /no member in common/);
});
