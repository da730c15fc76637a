import fs from "node:fs";
import path from "node:path";
import { afterEach, describe, expect, it } from "vitest";
import { systemFiles } from "../file-system.ts";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { RECORD_HEADER_BYTES, RowSorter } from "./row-sorter.ts";

afterEach(removeFolders);

const RECORD_BYTES = RECORD_HEADER_BYTES + 4 + 1;

/** Adds records with four-byte keys and one-byte payloads, in descending order. */
function addRecords(sorter: RowSorter, count: number): void {
  for (let n = count; n > 0; n--) {
    expect(sorter.tryReserve(RECORD_BYTES)).toBe(true);
    const { arena, used } = sorter;
    arena.writeUInt32LE(4, used);
    arena.writeUInt32LE(1, used + 4);
    arena.writeUInt32BE(n, used + RECORD_HEADER_BYTES);
    arena[used + RECORD_BYTES - 1] = n & 255;
    sorter.commit(used + RECORD_BYTES);
  }
}

async function keysOf(sorter: RowSorter): Promise<number[]> {
  const rows = await sorter.sorted();
  const keys: number[] = [];
  while (rows.next()) keys.push(rows.buffer.readUInt32BE(rows.keyAt));
  return keys;
}

describe("RowSorter", () => {
  it("merges records from its file with those in memory", async () => {
    const file = path.join(temporaryFolder(), "keys");
    const sorter = new RowSorter(file, systemFiles);
    addRecords(sorter, 300);
    await sorter.spill();
    addRecords(sorter, 200);
    const keys = await keysOf(sorter);
    expect(keys).toHaveLength(500);
    expect(keys).toEqual(keys.toSorted((a, b) => a - b));
    await sorter.close();
    expect(fs.existsSync(file)).toBe(false);
  });

  it.each([
    ["between two records", 100 * RECORD_BYTES],
    ["within a header", 100 * RECORD_BYTES + 3],
    ["within a record", 100 * RECORD_BYTES + RECORD_HEADER_BYTES + 1],
  ])("detects that its file ends %s", async (_where, bytes) => {
    const file = path.join(temporaryFolder(), "keys");
    const sorter = new RowSorter(file, systemFiles);
    addRecords(sorter, 300);
    await sorter.spill();
    fs.truncateSync(file, bytes);
    await expect(keysOf(sorter)).rejects.toThrow("is truncated");
    await sorter.close();
  });
});
