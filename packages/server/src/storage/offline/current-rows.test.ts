import path from "node:path";
import { KeyTable } from "@etcd-ts/formats/key-table";
import { afterEach, expect, it, vi } from "vitest";
import { keyString } from "../../lib/bytes.ts";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import { openStore } from "../convert/store.ts";
import { ListCursor, type Row } from "../pages/rows.ts";
import { encodeKeyValue, encodeTombstone, keyOfKeyValue } from "../schema/key-value.ts";
import { isTombstoneKey, mainOfRevisionKey, revisionKey, tombstoneKey } from "../schema/revision.ts";
import { removeFolders, temporaryFolder, writeSnapshotFile } from "../testing/small-members.ts";
import { CurrentRows, countCurrentKeys, type KeyRows } from "./current-rows.ts";

afterEach(() => {
  removeFolders();
  vi.restoreAllMocks();
});

const put = (key: Buffer, version: number): Buffer =>
  encodeKeyValue({ key, value: key, createRevision: 1, modRevision: 1, version, lease: 0n });

const sourceOf = (rows: readonly Row[], sizeBytes = 85 * rows.length): KeyRows => ({
  sizeBytes,
  bytesRead: 0,
  cursor: () => new ListCursor(rows),
});

/** Has deletions, long keys, rows without a key, and versions that mean nothing. */
function randomRows(random: SeededRandom, isDamaged: boolean): Row[] {
  const keys = 1 + random.below(150);
  return Array.from({ length: 150 }, (_, i): Row => {
    const id = random.below(keys);
    const key = Buffer.from(`${id}`.padStart(id % 7 === 0 ? 200 : id % 7, "/"));
    const kind = random.below(20);
    const value = kind < 4 ? encodeTombstone(key) : kind === 4 ? Buffer.alloc(0) : put(key, random.below(3));
    if (isDamaged && random.below(10) === 0) value[random.below(5)] = random.below(256);
    return [(kind < 4 ? tombstoneKey : revisionKey)(2 + (i >> 1), i & 1), value];
  });
}

function newestByKey(rows: readonly Row[], revision: number): Map<string | number, number> {
  const newest = new Map<string | number, number>();
  for (const [position, [key, value]] of rows.entries()) {
    if (mainOfRevisionKey(key) > revision) break;
    let name: string | number;
    try {
      name = keyString(keyOfKeyValue(value));
    } catch {
      name = position;
    }
    newest.delete(name);
    if (!isTombstoneKey(key)) newest.set(name, position);
  }
  return newest;
}

function positionsOf(current: CurrentRows, source: KeyRows): number[] {
  const positions: number[] = [];
  for (let rows = source.cursor("key"), at = 0; rows.next(); at++) if (current.has(rows, at)) positions.push(at);
  return positions;
}

it("CurrentRows agrees with a map of all keys, whatever the sizes of its table and its filter", () => {
  for (let seed = 1; seed <= 200; seed++) {
    const random = new SeededRandom(seed);
    const isDamaged = seed % 2 === 0;
    const rows = randomRows(random, isDamaged);
    const source = sourceOf(rows, random.below(3) * 4000);
    const options = { revision: random.below(120), firstKeysBytes: random.below(4) * 1500 };
    const expected = newestByKey(rows, options.revision);
    const current = new CurrentRows(source, options);
    for (const pass of [1, 2]) {
      expect(positionsOf(current, source), `seed ${seed}, pass ${pass}`).toEqual([...expected.values()]);
    }
    expect(new CurrentRows(source, options).countRows(source), `seed ${seed}`).toBe(expected.size);
    if (!isDamaged) expect(current.countKeys(source), `seed ${seed}`).toBe(expected.size - Number(expected.has("")));
  }
});

it("CurrentRows stores less than 1% of the keys that have one row, even if they were updated once", () => {
  const rows = Array.from(
    { length: 20_000 },
    (_, i): Row => [revisionKey(2, i), put(Buffer.from(`/devices/${i}/state`), 2)],
  );
  const add = vi.spyOn(KeyTable.prototype, "add");
  const source = sourceOf(rows);
  expect(new CurrentRows(source, { firstKeysBytes: 0 }).countKeys(source)).toBe(rows.length);
  expect(add.mock.calls.length).toBeLessThan(rows.length / 100);
});

it.each([2 ** 52, Number.POSITIVE_INFINITY])(
  "CurrentRows reads a file whose damaged header claims %d bytes",
  (size) => {
    const rows = randomRows(new SeededRandom(1), false);
    const source = sourceOf(rows, size);
    const current = new CurrentRows(source, { firstKeysBytes: 0 });
    expect(positionsOf(current, source)).toEqual([...newestByKey(rows, Number.POSITIVE_INFINITY).values()]);
  },
);

it("countCurrentKeys() refuses a row whose key cannot be read", () => {
  expect(() => countCurrentKeys(sourceOf([[revisionKey(2, 0), Buffer.of(0x0a, 5, 1)]]))).toThrow("truncated field");
});

it("countCurrentKeys() counts each key once, and reports its progress", async () => {
  const file = path.join(temporaryFolder(), "s.db");
  await writeSnapshotFile(file);
  using store = openStore(file, "bbolt");
  const onProgress = vi.fn();
  expect(countCurrentKeys(store, onProgress)).toBe(7);
  expect(onProgress).toHaveBeenLastCalledWith(expect.objectContaining({ totalBytes: store.sizeBytes }));
});
