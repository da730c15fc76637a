import { expect, it } from "vitest";
import { VirtualClock } from "../lib/testing/virtual-clock.ts";
import { CompactionPace } from "./compaction-pace.ts";

it.each(["changes", "reads"] as const)("a compaction takes long slices only without recent %s", (kind) => {
  const clock = new VirtualClock();
  const activity = { changes: 7, reads: 7 };
  const pace = new CompactionPace(clock, () => ({ ...activity }));
  const after = (ms: number): number => {
    clock.advance(ms);
    return pace.next(0).removalsMax;
  };
  expect([after(0), after(300)]).toEqual([16, 500]);
  activity[kind]++;
  expect([after(0), after(1000), after(1000)]).toEqual([16, 16, 500]);
});

it("a slice of a compaction reads more rows only after more writes than it could remove", () => {
  let changes = 0;
  const pace = new CompactionPace(new VirtualClock(), () => ({ changes, reads: 0 }));
  const rows = [0, 400, 800, 40_000].map((written) => {
    changes += written;
    return pace.next(0).rowsMax;
  });
  expect(rows).toEqual([500, 500, 800, 1000]);
});

it("a slice of a compaction reads more bytes after several writes, up to a limit", () => {
  let changes = 0;
  const pace = new CompactionPace(new VirtualClock(), () => ({ changes, reads: 0 }));
  const kibibytes = [0, 1, 2, 100].map((written) => {
    changes += written;
    return pace.next(0).bytesMax / 1024;
  });
  expect(kibibytes).toEqual([256, 256, 512, 1024]);
});

it("a slice of a compaction reads more bytes after a long pause", () => {
  const pace = new CompactionPace(new VirtualClock(), () => ({ changes: 0, reads: 0 }));
  expect([3, 4, 100].map((pausedMs) => pace.next(pausedMs).bytesMax / 1024)).toEqual([256, 512, 1024]);
});
