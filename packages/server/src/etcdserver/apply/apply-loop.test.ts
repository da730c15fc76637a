import { expect, test } from "vitest";
import { Entry } from "../../pb/raftpb.ts";
import { APPLY_CHUNK_ENTRIES, APPLY_LAG_MAX } from "../limits.ts";
import { ApplyLoop, type ApplyLoopDeps } from "./apply-loop.ts";

/** Returns how many of the entries, which arrive at once, are applied before other work gets a turn. */
function appliedInOneTurn(count: number, msPerLook: number): number {
  let nowMs = 0;
  const ignore = () => {};
  const loop = new ApplyLoop({
    env: { clock: { monotonicMs: () => (nowMs += msPerLook) } },
    state: {
      auth: {},
      lessor: { remainders: { beginTerm: ignore } },
      backend: { write: (fn: (tx: object) => void) => fn({}), pressure: ignore },
      store: { endWrite: ignore },
    },
    start: { snapshotIndex: 0, consistentIndex: count },
    catchUp: {},
    listener: { firstCommitInTerm: ignore, appliedTo: ignore, failed: expect.unreachable },
    dueIndex: () => count,
  } as unknown as ApplyLoopDeps);
  loop.apply(
    Array.from({ length: count }, (_, i) => Entry.create({ index: i + 1 })),
    ignore,
  );
  loop.stop();
  return loop.appliedIndex;
}

test("apply gives other work a turn after a chunk of entries", () => {
  expect(appliedInOneTurn(2000, 0)).toBe(APPLY_CHUNK_ENTRIES);
});

test("apply goes on while its lag nears that at which writes are refused, however slowly the member runs", () => {
  const count = APPLY_LAG_MAX + 1000;
  expect(count - appliedInOneTurn(count, 50)).toBeLessThan(APPLY_LAG_MAX);
});
