import fs from "node:fs";
import * as storage from "@etcd-ts/server/storage";
import { expect, it, vi } from "vitest";
import * as database from "../database.ts";
import { run, temporaryFolder, writeChanges } from "../testing/harness.ts";

it.each([
  ["shrinks", { fill: 0.3 }, true],
  ["would grow", { pageSizeBytes: 1_024 }, false],
])("defrag --dry-run predicts the size of a bbolt file that %s", async (_, layout, isReplaced) => {
  const dataDir = temporaryFolder();
  const file = `${dataDir}/member/snap/db`;
  fs.mkdirSync(`${dataDir}/member/snap`, { recursive: true });
  const image = Buffer.alloc(2 ** 18);
  const writer = new storage.BoltWriter({ write: (bytes, position) => image.set(bytes, position) }, layout);
  const bucket = writer.bucket("key");
  for (let n = 100; n < 200; n++) bucket.put(Buffer.from(String(n)), Buffer.alloc(100));
  bucket.finish();
  const before = writer.finish();
  fs.writeFileSync(file, image.subarray(0, before));
  const { out } = await run(["defrag", "--data-dir", dataDir, "--dry-run"]);
  expect((await run(["defrag", "--data-dir", dataDir])).code).toBe(0);
  const after = fs.statSync(file).size;
  expect(out).toMatch(new RegExp(`^current bytes +${before}\\nestimated bytes +${after}\\n`, "m"));
  expect(Math.sign(after - before)).toBe(isReplaced ? -1 : 0);
});

it("defrag on a terminal mentions the history without reading the database again", async () => {
  const dataDir = temporaryFolder();
  fs.mkdirSync(`${dataDir}/member/snap`, { recursive: true });
  writeChanges(`${dataDir}/member/snap/db`, [["k", "x".repeat(1_100_000)]]);
  using readRows = vi.spyOn(database, "readRows");
  const { code, err } = await run(["defrag", "--data-dir", dataDir], {}, [], true);
  expect([code, readRows.mock.calls.length]).toEqual([0, 0]);
  expect(err).toContain("keeps the history");
});

it("defrag --dry-run on a running member advises only another dry run", async () => {
  using _ = vi.spyOn(storage, "defragDataDir").mockRejectedValue(new storage.DataDirLockedError("db is locked"));
  const { code, err } = await run(["defrag", "--data-dir", temporaryFolder(), "--dry-run"], {}, [], true);
  expect([code, err.match(/`.*?`/g)]).toEqual([1, ["`etcdctl defrag --dry-run`"]]);
});
