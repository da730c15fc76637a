import { execFileSync } from "node:child_process";
import v8 from "node:v8";
import { afterEach, expect, it, vi } from "vitest";
import { VirtualClock } from "../testing/virtual-clock.ts";
import * as limits from "../process-limits.ts";
import { type CollectionObserver, tuneCollector } from "./collector.ts";

const MIB = 1024 * 1024;

const space = (name: string, usedMib: number, availableMib = 0): v8.HeapSpaceInfo => ({
  space_name: name,
  space_size: 0,
  space_used_size: usedMib * MIB,
  space_available_size: availableMib * MIB,
  physical_space_size: 0,
});

/** One second of a member. Unless `hasGarbage`, it ends with a full collection. */
interface Second {
  readonly oldMib?: number;
  readonly hasGarbage?: boolean;
  readonly minorMs?: number;
}

/** Returns the flags that hold after each second, with a young generation of 32 MiB. */
function flagsAfter(seconds: readonly Second[], limitMib = Number.POSITIVE_INFINITY): string[] {
  const clock = new VirtualClock();
  const setFlags = vi.spyOn(v8, "setFlagsFromString").mockReturnValue();
  const statistics = vi.spyOn(v8, "getHeapSpaceStatistics");
  vi.spyOn(limits, "memoryLimitBytes").mockReturnValue(limitMib * MIB);
  const observe = vi.fn<(observer: CollectionObserver) => void>();

  tuneCollector(clock, observe);
  clock.advance(2999);
  expect(setFlags).not.toHaveBeenCalled();

  const observer = observe.mock.lastCall?.[0];
  return seconds.map(({ oldMib = 16, hasGarbage = false, minorMs = 0 }) => {
    statistics.mockReturnValue([space("old_space", oldMib), space("new_space", 1, 31)]);
    observer?.minor(minorMs);
    if (!hasGarbage) observer?.full();
    clock.advance(1000);
    return setFlags.mock.lastCall?.[0] ?? "";
  });
}

const growthOf = (flags: string): number => Number(/--heap-growing-percent=(\d+)/.exec(flags)?.[1]);
const triggerOf = (flags: string): number => Number(/--minor-gc-task-trigger=(\d+)/.exec(flags)?.[1]);

afterEach(() => void vi.restoreAllMocks());

it("tuneCollector() lets a small live heap grow, and leaves a large one to V8", () => {
  const seconds = [{ oldMib: 16 }, { oldMib: 60, hasGarbage: true }, { oldMib: 60 }, { oldMib: 16 }];
  expect(flagsAfter(seconds).map(growthOf)).toEqual([300, 300, 0, 300]);
});

it.each([
  [1024, 300],
  [512, 0],
])("under a memory limit of %i MiB, tuneCollector() sets a growth of %i percent", (limitMib, percent) => {
  expect(flagsAfter([{}], limitMib).map(growthOf)).toEqual([percent]);
});

it("tuneCollector() makes minor collections frequent only while they take little time", () => {
  const seconds = [0, 0, 0, 0, 20, 240, 100].map((minorMs) => ({ minorMs }));
  expect(flagsAfter(seconds).map(triggerOf)).toEqual([80, 50, 25, 13, 13, 80, 80]);
});

it("tuneCollector() sets nothing under Bun, which lacks V8's statistics", () => {
  vi.spyOn(process, "versions", "get").mockReturnValue({ ...process.versions, bun: "1.2.23" });
  expect(flagsAfter([{}])).toEqual([""]);
});

it("tuneCollector() keeps a flag that the user has given", () => {
  vi.spyOn(process, "execArgv", "get").mockReturnValue(["--heap-growing-percent=20"]);
  expect(flagsAfter([{}])).toEqual([""]);
});

it("this version of Node knows the flags of tuneCollector()", () => {
  const flags = flagsAfter([{}]).flatMap((line) => line.split(" "));
  expect(() => execFileSync(process.execPath, [...flags, "--eval", "0"])).not.toThrow();
});
