import { expect, test } from "vitest";
import { silentLogger } from "../../lib/log.ts";
import { CatchUp, type CatchUpDeps } from "./catch-up.ts";

const MB = 1e6;

test.each([
  { when: "at once", autoDefragWhen: "", quotaBytes: 1000 * MB },
  { when: "in its turn", autoDefragWhen: "free > 1GB", quotaBytes: 1000 * MB },
  { when: "at once", autoDefragWhen: "free > 1GB", quotaBytes: 101 * MB },
  { when: "at once", autoDefragWhen: "free > 1GB", quotaBytes: 99 * MB },
])(
  "after a catch-up to 100 MB, a member with the rule $autoDefragWhen and a quota of $quotaBytes defragments $when",
  async ({ when, autoDefragWhen, quotaBytes }) => {
    let sizeBytes = 10 * MB;
    const calls: string[] = [];
    const catchUp = new CatchUp({
      env: { config: { autoDefragWhen }, logger: silentLogger },
      state: {
        backend: { sizeBytes: () => sizeBytes, sizeInUseBytes: () => 10 * MB, flush: async () => {} },
        quota: { allows: (costBytes: number) => sizeBytes + costBytes < quotaBytes },
        store: { isCompacting: true, finishCompactions: async () => {} },
      },
      stop: new AbortController().signal,
      untilCurrent: async () => {
        await Promise.resolve();
        sizeBytes = 100 * MB;
      },
      defragment: async () => void calls.push("at once"),
      requestTurn: () => void calls.push("in its turn"),
    } as unknown as CatchUpDeps);
    await catchUp.begin();
    expect(calls).toEqual([when]);
  },
);
