import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import { LmdbFile } from "../lmdb/walk.ts";
import { openBackend } from "./backend.ts";

async function filled(sizes: readonly number[]) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "pack-"));
  const file = { path: path.join(folder, "db.lmdb"), mapSizeBytes: 2 ** 30, unsafeNoFsync: true };
  const backend = await openBackend({
    ...file,
    clock: systemClock,
    logger: silentLogger,
    onFatal() {},
    commits: "inline",
  });
  onTestFinished(() => backend.close().then(() => fs.rmSync(folder, { recursive: true })));
  const random = new SeededRandom(1);
  const rows = Array.from({ length: 2000 }, (_, i) => ({
    key: Buffer.from(String(i).padStart(17, "0")),
    value: Buffer.alloc(sizes[random.below(sizes.length)] as number, `<${i}>`),
    lot: random.below(100),
  }));
  backend.write((tx) => {
    for (const { key, value } of rows) tx.put("key", key, value);
  });
  await backend.flush();
  /** Deletes rows all over the table in each commit. */
  const thinOut = async (percent: number, commits: number) => {
    for (let commit = 0; commit < commits; commit++) {
      backend.write((tx) => {
        for (const { key, lot } of rows) if (lot < percent && lot % commits === commit) tx.delete("key", key);
      });
      await backend.flush();
    }
  };
  return { backend, rows, thinOut };
}

function stored(file: string) {
  using lmdb = new LmdbFile(file);
  const rows: string[] = [];
  for (const cursor = lmdb.cursor("key"); cursor.next();) rows.push(`${cursor.key}=${cursor.value}`);
  return { rows, leaves: lmdb.tables.get("key")?.leafPages ?? 0 };
}

const SIZES = [[40], [600, 750, 900], [1800], [100, 700, 1900, 5000]];

it.for(SIZES.flatMap((sizes) => [1, 10].map((commits) => ({ sizes, commits }))))(
  "deletions in $commits commits leave full leaves and the same rows, with values of $sizes bytes",
  async ({ sizes, commits }) => {
    const { backend, rows, thinOut } = await filled(sizes);
    await thinOut(75, commits);
    const packed = stored(backend.path);
    expect(packed.rows).toEqual(rows.filter(({ lot }) => lot >= 75).map(({ key, value }) => `${key}=${value}`));
    await backend.defragment();
    expect(stored(backend.path).leaves / packed.leaves).toBeGreaterThan(0.68);
  },
);

it("a few deletions do not split full leaves", async () => {
  const { backend, thinOut } = await filled([200]);
  const { leaves } = stored(backend.path);
  await thinOut(20, 1);
  expect(stored(backend.path).leaves).toBeLessThanOrEqual(leaves);
});

it("commits that each replace all leaves need room for only one copy of them", async () => {
  const { backend, thinOut } = await filled([200]);
  const { fileBytes } = backend.fileSizes();
  await thinOut(75, 5);
  expect(backend.fileSizes().fileBytes / fileBytes).toBeLessThan(2.2);
});

it("a damaged row stays recognisable when it is moved", async () => {
  const { backend, rows, thinOut } = await filled([200]);
  const at = fs.readFileSync(backend.path).indexOf(rows.slice(1000).find(({ lot }) => lot >= 75)?.value ?? "");
  const descriptor = fs.openSync(backend.path, "r+");
  fs.writeSync(descriptor, "!", at);
  fs.closeSync(descriptor);
  await thinOut(75, 1);
  expect(() => stored(backend.path)).toThrow("its checksum is wrong");
});
