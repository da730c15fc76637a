import { expect, test } from "vitest";
import { configFromArguments } from "../../config/testing/from-arguments.ts";
import { VirtualClock } from "../../lib/testing/virtual-clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { handOverWhileDiskStalls } from "./stalled-disk.ts";

test.for(["log", "database"])(
  "a leader hands over to a voter with all entries once its %s has stalled for an election timeout",
  async (stalled) => {
    const clock = new VirtualClock();
    const stop = new AbortController();
    const transfers: bigint[] = [];
    const progress = new Map([
      [1n, { isLearner: false, match: 5 }],
      [2n, { isLearner: true, match: 9 }],
      [3n, { isLearner: false, match: 9 }],
    ]);
    let saved = 0;
    const job = handOverWhileDiskStalls(
      {
        env: { clock, config: configFromArguments([]), logger: silentLogger },
        leadership: {
          isLocal: true,
          progress: () => progress as never,
          transferInTime: async (id) => void transfers.push(id),
        },
        committedIndex: () => 9,
        savedIndex: () => (stalled === "log" ? saved : 9),
        waitingIndex: () => (stalled === "log" ? undefined : saved),
      },
      stop.signal,
    ).catch(() => {});
    for (saved of [3, 4, 5]) await clock.advance(1000);
    expect(transfers).toEqual([]);
    await clock.advance(1000);
    expect(transfers).toEqual([3n]);
    stop.abort();
    await job;
  },
);
