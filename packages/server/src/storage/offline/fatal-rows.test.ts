/** test/e2e/interop/damaged-snapshots.test.ts compares these rules with the real etcd. */
import fs from "node:fs";
import { afterEach, expect, it, vi } from "vitest";
import { openStore } from "../convert/store.ts";
import { databaseFile } from "../convert/member-dir.ts";
import { dataDirPaths } from "../data-dir/data-dir.ts";
import { copyRows } from "../pages/rows.ts";
import { checkRow, RowFacts } from "../schema/check-row.ts";
import { encodeTombstone, revisionKey, tombstoneKey } from "../schema/index.ts";
import { type Buckets, changeBytes, fullBuckets, type MutableRow, writeBuckets } from "../testing/full-snapshot.ts";
import { logger, plain, removeFolders, restoreOptions, temporaryFolder } from "../testing/small-members.ts";
import { importBolt, type RestoreOptions, restoreSnapshot, snapshotStatus } from "./index.ts";

afterEach(removeFolders);

type Change = (buckets: Buckets) => unknown;

const rowOf = (buckets: Buckets, bucket: string, at: number): MutableRow => buckets[bucket]?.[at] as MutableRow;
const setting =
  (bucket: string, at: number, part: "key" | "value", bytes: string | Uint8Array): Change =>
  (buckets) => {
    rowOf(buckets, bucket, at)[part === "key" ? 0 : 1] = Buffer.from(bytes);
  };
const adding =
  (bucket: string, key: Uint8Array, value: Uint8Array): Change =>
  (buckets) =>
    buckets[bucket]?.push([Buffer.from(key), Buffer.from(value)]);
const ofEtcd36 =
  (change: Change): Change =>
  (buckets) => [change(buckets), adding("meta", Buffer.from("storageVersion"), Buffer.from("3.6.0"))(buckets)];

/** Our own decoders skip this field. */
const FIELD_ZERO = Buffer.of(0, 0);
const withFieldZero =
  (bucket: string, at: number): Change =>
  (buckets) =>
    setting(bucket, at, "value", Buffer.concat([rowOf(buckets, bucket, at)[1], FIELD_ZERO]))(buckets);
const deletionAt5 = (name: string): Change => adding("key", tombstoneKey(5, 0), encodeTombstone(Buffer.from(name)));
const ODD_COMPACTION = setting("meta", 2, "value", revisionKey(4, 0).fill(0, 8, 9));
const ODD_VERSION = setting("cluster", 0, "value", "3.5");

async function staged(change: Change, more: Partial<RestoreOptions> = {}): Promise<RestoreOptions> {
  const options = restoreOptions(temporaryFolder(), { backend: "bbolt", files: plain(), ...more });
  const buckets = fullBuckets();
  change(buckets);
  await writeBuckets(options.snapshotPath, buckets);
  return options;
}

const dryRun = (options: RestoreOptions): Promise<unknown> => restoreSnapshot({ ...options, isDryRun: true });

it.each<[string, Change]>([
  ['revision 4.1 of key "/leased/0": it does not decode', withFieldZero("key", 1)],
  ['"key": it is not a revision', setting("key", 2, "key", revisionKey(5, 0).subarray(0, 16))],
  ["put and deleted at the same revision", deletionAt5("/deleted/0")],
  ['"lease": it does not decode', withFieldZero("lease", 1)],
  ['"alarm": it does not decode', setting("alarm", 0, "key", FIELD_ZERO)],
  ['"app" of "authUsers"', withFieldZero("authUsers", 0)],
  ['"app" of "authRoles"', withFieldZero("authRoles", 0)],
  ['"authRevision" of "auth"', setting("auth", 1, "value", "1234567")],
  ['"downgrade" of "cluster"', setting("cluster", 1, "value", "{")],
  ['"downgrade" of "cluster"', setting("cluster", 1, "value", '{"Enabled":0}')],
  ['"downgrade" of "cluster"', setting("cluster", 1, "value", '{"enabled":true,"target-version":"3"}')],
  ['"finishedCompactRev" of "meta"', setting("meta", 2, "value", revisionKey(4, 0).subarray(0, 16))],
  ['"scheduledCompactRev" of "meta"', setting("meta", 3, "value", revisionKey(4, 0).subarray(0, 16))],
  ['"finishedCompactRev" of "meta"', ofEtcd36(ODD_COMPACTION)],
  ['"clusterVersion" of "cluster"', ofEtcd36(ODD_VERSION)],
])("a dry run and the status find a row on which etcd dies: %s", async (fault, change) => {
  const options = await staged(change);
  await expect(dryRun(options)).rejects.toThrow(fault);
  expect(snapshotStatus(options.snapshotPath).fault).toContain(fault);
});

it.each<[string, Change]>([
  ["a wrong mod revision", setting("key", 1, "value", Buffer.from("0a016b1863", "hex"))],
  ["a row that etcd does not load", adding("key", revisionKey(0, 0), FIELD_ZERO)],
  ["a short key that etcd does not load", adding("key", Buffer.of(0), FIELD_ZERO)],
  ["a deletion with the revision of another key's put", deletionAt5("/other")],
  ["a lease under the key of another", setting("lease", 0, "key", "x")],
  ["a damaged role that no user has", withFieldZero("authRoles", 2)],
  [
    "a damaged role of a user whom etcd cannot find",
    (buckets) => [withFieldZero("authRoles", 0)(buckets), setting("authUsers", 0, "key", "apq")(buckets)],
  ],
  ["a damaged member", setting("members", 0, "value", "{")],
  ["a damaged raft index", setting("meta", 1, "value", "")],
  ["a compaction that etcd 3.5 can read", ODD_COMPACTION],
  ["a cluster version that etcd 3.5 does not read", ODD_VERSION],
])("a dry run and the status pass %s, because etcd starts", async (_, change) => {
  const options = await staged(change);
  await expect(dryRun(options)).resolves.toMatchObject({ revision: 9 });
  expect(snapshotStatus(options.snapshotPath).fault).toBeUndefined();
});

it.each<[Partial<RestoreOptions>, Change]>([
  [{ skipHashCheck: true }, withFieldZero("key", 1)],
  [{ backend: "lmdb" }, withFieldZero("lease", 0)],
  [{ bumpRevision: 9n, markCompacted: true }, withFieldZero("authRoles", 0)],
])("a restore with %o refuses a fatal row, and leaves no file", async (more, change) => {
  const options = await staged(change, more);
  await expect(restoreSnapshot(options)).rejects.toThrow("etcd would not start");
  expect(fs.existsSync(options.dataDir)).toBe(false);
});

it("a restore passes a fatal row that it leaves out with the history", async () => {
  const options = await staged(withFieldZero("key", 2), { compacts: true });
  await expect(dryRun(options)).resolves.toMatchObject({ revision: 9 });
});

it.each([
  ["key", revisionKey(5, 0), 7],
  ["authRoles", Buffer.from("root"), 0],
])("a dry run refuses keys of %s that are out of order, as the restore does", async (_, key, at) => {
  const options = await staged(() => {});
  changeBytes(options.snapshotPath, (database) => database.writeUInt8(1, database.indexOf(key) + at));
  await expect(dryRun(options)).rejects.toThrow("keys out of order");
});

it.each(["bbolt", "lmdb"] as const)("a restore to %s corrects odd revision keys, and warns", async (backend) => {
  const warn = vi.fn();
  const change: Change = (buckets) => {
    rowOf(buckets, "key", 1)[0].writeUInt8(0x80, 9);
    rowOf(buckets, "key", 2)[0].writeUInt8(0, 8);
    rowOf(buckets, "key", 3)[0].writeUInt8(0, 17);
    setting("key", 4, "key", Buffer.concat([revisionKey(7, 0), FIELD_ZERO]))(buckets);
  };
  const options = await staged(change, { backend, logger: { ...logger, warn } });
  await restoreSnapshot(options);

  using restored = openStore(databaseFile(dataDirPaths(options.dataDir), backend), backend);
  expect(copyRows(restored.cursor("key"))).toEqual(fullBuckets()["key"]);
  expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining("revision keys"), {
    path: options.snapshotPath,
    rows: 4,
  });
});

it("a dry run passes an odd key that sorts before the other rows of its revision", async () => {
  const options = await staged((buckets) => rowOf(buckets, "key", 1)[0].writeUInt8(0, 8));
  await expect(dryRun(options)).resolves.toMatchObject({ revision: 9 });
});

it("the status finds a fatal row in an LMDB file", async () => {
  const { snapshotPath } = await staged(withFieldZero("lease", 0));
  await importBolt({ boltPath: snapshotPath, backendPath: `${snapshotPath}.lmdb` }, plain());
  expect(snapshotStatus(`${snapshotPath}.lmdb`).fault).toContain('"lease"');
});

it.each(["key", "lease", "authUsers", "authRoles"])(
  "checkRow() reports a row of %s that only etcd cannot decode, so that verify and salvage see it",
  (bucket) => {
    const [key, value] = rowOf(fullBuckets(), bucket, 0);
    expect(checkRow(bucket, key, value, new RowFacts())).toBeUndefined();
    expect(checkRow(bucket, key, Buffer.concat([value, FIELD_ZERO]), new RowFacts())).toBeDefined();
  },
);
