import fs from "node:fs";
import { expect, test, vi } from "vitest";
import { Spool } from "./spool.ts";

const RECORD_BYTES = 1000;
const record = (text: unknown): Buffer => Buffer.alloc(RECORD_BYTES, `${text} `);
/** Adds more than a spool keeps in memory, and returns the positions. */
const fill = (spool: Spool): number[] => Array.from({ length: 10_000 }, (_, i) => spool.add(record(i)));

test("records that are read in order share their system calls", () => {
  using spool = new Spool();
  const positions = fill(spool);
  using reads = vi.spyOn(fs, "readSync");
  expect(positions.filter((position, i) => !spool.read(position, RECORD_BYTES).equals(record(i)))).toEqual([]);
  expect(reads.mock.calls.length).toBeLessThan(100);
});

test("scattered reads of a spool read only their own bytes", () => {
  using spool = new Spool();
  const positions = fill(spool);
  using reads = vi.spyOn(fs, "readSync");
  for (const i of [500, 7000, 20, 3000]) expect(spool.read(positions[i]!, RECORD_BYTES)).toEqual(record(i));
  expect(reads.mock.results.map(({ value }) => value)).toEqual(Array(4).fill(RECORD_BYTES));
});

test("a record that is overwritten after it was read ahead has its new bytes", () => {
  using spool = new Spool();
  const positions = fill(spool);
  for (const position of positions.slice(0, 100)) spool.read(position, RECORD_BYTES);
  spool.overwrite(positions[100]!, record("new"));
  expect(spool.read(positions[100]!, RECORD_BYTES)).toEqual(record("new"));
});
