import fs from "node:fs";
import path from "node:path";
import { BoltWriter, encodeKeyValue, revisionKey } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import { openDatabase, readRows } from "../database.ts";
import { ModelDisk } from "../testing/cold-disk.ts";
import { run, temporaryFolder, writeChanges } from "../testing/harness.ts";
import { RowIndex } from "./row-index.ts";

const changesOf = (count: number, textOf: (i: number) => string) =>
  Array.from({ length: count }, (_, i) => [`k${(i * 7919) % count}`, textOf(i)] as const);

/** Indexes a file, and then calls `use` with a function that reads all its keys. */
async function withKeys(
  file: string,
  omitsValues: boolean,
  use: (readAll: () => ReturnType<ReturnType<RowIndex["keysAt"]>["storedAt"]>[]) => void,
): Promise<void> {
  using database = openDatabase(file);
  using index = new RowIndex({ store: database.store, omitsValues });
  await readRows(database, {}, (row) => void index.add(row, { isInStore: true }));
  const keys = index.keysAt(database.facts.revision);
  use(() => Array.from({ length: keys.length }, (_, i) => keys.storedAt(i)));
}

it("an index reads many short rows with one call, whatever their order in the file", async () => {
  const file = path.join(temporaryFolder(), "s.db");
  const changes = changesOf(5_000, (i) => `${i}`.padEnd(i % 500 === 0 ? 3_000 : i % 90, "v"));
  writeChanges(file, changes);
  await withKeys(file, false, (readAll) => {
    using disk = new ModelDisk(file);
    const found = readAll().map(({ key, value }) => `${Buffer.from(key)}\0${Buffer.from(value)}`);
    expect(found).toEqual(changes.map((change) => change.join("\0")).sort());
    expect(disk.calls).toBeLessThan(200);
  });
});

it("an index without values reads no row again, and knows their sizes and leases", async () => {
  const file = path.join(temporaryFolder(), "s.db");
  const rows = [0n, 7n, -1n, 0n].map((lease, i) => ({
    key: Buffer.from(`${i}`.padEnd(i === 3 ? 2_000 : 5, "k")),
    value: Buffer.alloc(i === 3 ? 9_000 : 200_000 + i, 0x30),
    createRevision: 2,
    modRevision: i + 2,
    version: i + 1,
    lease,
  }));
  const fd = fs.openSync(file, "w");
  const writer = new BoltWriter({ write: (bytes, at) => void fs.writeSync(fd, bytes, 0, bytes.length, at) });
  const bucket = writer.bucket("key");
  for (const row of rows) bucket.put(revisionKey(row.modRevision, 0), encodeKeyValue(row));
  bucket.finish();
  writer.finish();
  fs.closeSync(fd);

  await withKeys(file, true, (readAll) => {
    using disk = new ModelDisk(file);
    const found = readAll().map(({ value, ...fields }) => ({ ...fields, length: value.length }));
    expect(found).toEqual(rows.map(({ value, ...fields }) => ({ ...fields, length: 0, valueBytes: value.length })));
    expect(disk.callBytes).toBe(0);
  });
});

it("an index returns no other row if the file changes while it is open", async () => {
  const file = path.join(temporaryFolder(), "s.db");
  const changes = changesOf(300, (i) => `${i}`.padEnd(10_000, "v"));
  writeChanges(file, changes);
  const moved = fs.readFileSync(file);
  const [first, second] = [50, 51].map((main) => moved.indexOf(revisionKey(main, 0))) as [number, number];
  moved.copyWithin(first, second, second + 10_000);

  for (const [change, error] of [
    [() => fs.writeFileSync(file, moved), "the row of revision 50 is out of order"],
    [() => fs.truncateSync(file, 3 * 4096), "the file ends inside it"],
  ] as const) {
    writeChanges(file, changes);
    await withKeys(file, false, (readAll) => {
      change();
      expect(readAll).toThrow(error);
    });
  }
});

it.each([false, true])("get --keys-only=%s reports a row whose damaged revision is out of order", async (keysOnly) => {
  const file = path.join(temporaryFolder(), "s.db");
  writeChanges(
    file,
    changesOf(300, () => "v".repeat(100)),
  );
  const bytes = fs.readFileSync(file);
  revisionKey(250, 1).copy(bytes, bytes.indexOf(revisionKey(5, 0)));
  fs.writeFileSync(file, bytes);
  const { code, err } = await run(["get", file, "", "--prefix", `--keys-only=${keysOnly}`]);
  expect([code, err]).toEqual([1, expect.stringMatching(/keys out of order/)]);
});
