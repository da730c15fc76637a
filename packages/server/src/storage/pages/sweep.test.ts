import { expect, it } from "vitest";
import type { PageFile } from "./page-file.ts";
import { GAP_BYTES, type RangeVisitor, Sweep } from "./sweep.ts";

const PAGE_BYTES = 4096;

/** Returns the first page and the end of each range that a sweep reads from a file of 10,000 pages. */
function rangesOf(leaves: readonly number[], overflow: Record<number, readonly [number, number]> = {}): number[][] {
  const ranges: number[][] = [];
  const readAside = (_: Buffer, length: number, position: number): boolean =>
    ranges.push([position / PAGE_BYTES, (position + length) / PAGE_BYTES]) > 0;
  const layout = {
    file: { fileBytes: 10_000 * PAGE_BYTES, readAside } as PageFile,
    pageBytes: PAGE_BYTES,
    eachChild: () => {},
    eachOverflow: (_: Buffer, number: number, visit: RangeVisitor) => visit(...(overflow[number] ?? [0, 0])),
  };
  const sweep = new Sweep(layout, Uint32Array.from(leaves), { gapBytes: GAP_BYTES, readsOverflow: true });
  while (sweep.next());
  return ranges;
}

it("a sweep reads leaves in the order of the file, joins neighbours, and skips large free ranges", () => {
  expect(rangesOf([9_000, 20, 9_005, 10, 5_000])).toEqual([
    [10, 21],
    [5_000, 5_001],
    [9_000, 9_006],
  ]);
});

it("a sweep reads overflow pages that lie before their leaf in a second round", () => {
  expect(rangesOf([500], { 500: [100, 3] })).toEqual([
    [500, 501],
    [100, 103],
  ]);
});

it("a sweep ignores pages beyond the file, and reads little for a damaged length", () => {
  const ranges = rangesOf([10, 20_000, 700], { 10: [Number.POSITIVE_INFINITY, 1], 700: [701, 2 ** 32 - 1] });
  expect(ranges.at(-1)?.[1]).toBeLessThan(1_300);
});
