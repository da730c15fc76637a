import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, expect, it } from "vitest";
import { systemClock } from "../lib/clock.ts";
import { silentLogger } from "../lib/log.ts";
import * as storage from "./index.ts";
import { writeBolt } from "./testing/write-bolt.ts";

const folder = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-ts-deprecated-"));
afterAll(() => fs.rmSync(folder, { recursive: true }));

const rows = ["a", "b"].map((key, at): storage.Row => {
  const fields = { createRevision: at + 2, modRevision: at + 2, version: 1, lease: 0n, value: Buffer.from("v") };
  return [storage.revisionKey(at + 2, 0), storage.encodeKeyValue({ key: Buffer.from(key), ...fields })];
});
const keysOnly: storage.BucketRows = { rows: (bucket) => (bucket === "key" ? rows : []) };

it("summarize() and hashKeyValues() give the same for a source with scan() as for the file", async () => {
  const file = path.join(folder, "db");
  const opened = await storage.systemFiles.open(file, "create");
  await writeBolt(keysOnly, opened);
  await opened.close();
  using bolt = storage.openBolt(file);
  const source: storage.RowSource = { buckets: bolt.buckets, scan: (...args) => bolt.scan(...args) };
  expect(storage.summarize(source)).toEqual({ hash: storage.summarize(bolt).hash, totalKeys: 2, revision: 3 });
  expect(storage.hashKeyValues(source, 0, -1)).toEqual(storage.snapshotHashKv(file, 0));
  expect(() => storage.hashKeyValues(source, 9, -1)).toThrow(storage.HashRevisionError);
});

it("importRows() builds a backend whose index the row helpers can read", async () => {
  const backendPath = path.join(folder, "db.lmdb");
  const imported = await storage.importRows(keysOnly, { backendPath });
  expect(imported).toEqual({ revision: 3, rows: 2 });
  const options = { path: backendPath, clock: systemClock, logger: silentLogger, onFatal: () => {} };
  await using backend = await storage.openBackend({ ...options, commits: "inline" });
  const row = backend.get("live", storage.liveKey(Buffer.from("b")))!;
  expect(storage.inlineOfLiveRow(row)).toBeUndefined();
  expect(storage.liveRowFor(storage.decodeLiveRow(row), rows[1]![1])).toEqual(Buffer.from(row));
  const beforeBytes = backend.sizeBytes();
  expect(await backend.defragment()).toEqual({ beforeBytes, afterBytes: backend.sizeBytes() });
});

it("an import whose signal is aborted leaves no file", async () => {
  const backendPath = path.join(folder, "aborted.lmdb");
  const importing = storage.importRows({ rows: () => [] }, { backendPath, signal: AbortSignal.abort() });
  await expect(importing).rejects.toMatchObject({ name: "AbortError" });
  expect(fs.readdirSync(folder).filter((name) => name.startsWith("aborted"))).toEqual([]);
});

it("the key of a long key's row lies within the bounds of its group", () => {
  const long = Buffer.alloc(3000, "k");
  const keys = [storage.liveGroupStart(long), storage.liveKey(long), storage.liveGroupEnd(long)];
  expect(keys.toSorted(Buffer.compare)).toEqual(keys);
  expect(keys.map(({ length }) => length)).toEqual([1937, 1968, 1969]);
  expect(storage.inlineOfLiveRow(storage.encodeInlineLiveRow(300, long))).toEqual(long);
});

it("damaged member records and v2 stores throw their own classes", () => {
  expect(() => storage.memberFromJson("[]")).toThrow(storage.MemberRecordError);
  expect(() => storage.decodeV2Store(Buffer.from("{}"))).toThrow(storage.V2StoreError);
});
