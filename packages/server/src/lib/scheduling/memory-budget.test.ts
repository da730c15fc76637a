import { getHeapStatistics } from "node:v8";
import { afterEach, expect, test, vi } from "vitest";
import { budgetBytes, usableHeapBytes } from "./memory-budget.ts";

const MIB = 2 ** 20;

afterEach(() => void vi.restoreAllMocks());

test.each([
  [0, 64],
  [2 ** 64, 64],
  [2048 * MIB, 64],
  [512 * MIB, 16],
  [64 * MIB, 8],
])("with a container limit of %d bytes, a budget of 64 MiB is %d MiB", (limit, mebibytes) => {
  vi.spyOn(process, "constrainedMemory").mockReturnValue(limit);
  expect(budgetBytes(64 * MIB)).toBe(mebibytes * MIB);
});

test("the usable heap is Node's limit, or half of a smaller container", () => {
  expect(usableHeapBytes(Number.POSITIVE_INFINITY)).toBe(getHeapStatistics().heap_size_limit);
  expect(usableHeapBytes(256 * MIB)).toBe(128 * MIB);
});
