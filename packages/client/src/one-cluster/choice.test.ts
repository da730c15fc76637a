import { expect, it, onTestFinished, vi } from "vitest";
import { CHOICE_PATIENCE_MS } from "../limits.ts";
import { ClusterChoice } from "./choice.ts";

it("review() holds the calls while a restore may take the place of a cluster without a leader", () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const choice = new ClusterChoice({ hasSeveral: true, follows: true, warn: () => {} });
  choice.assume(1n);
  const restored = { clusterId: 2n, hasLeader: true };
  const review = (hasLeader: boolean) => {
    const views = [
      { endpoint: "a:2379", identity: { clusterId: 1n, hasLeader } },
      { endpoint: "b:2379", identity: restored },
    ];
    return [choice.review(views, { isComplete: true, leftMs: 5_000 }), choice.cluster?.clusterId];
  };

  expect(review(false)).toEqual([false, 1n]);
  expect(review(true)).toEqual([true, 1n]);
  expect(review(false)).toEqual([false, 1n]);
  vi.advanceTimersByTime(CHOICE_PATIENCE_MS.strong);
  expect(review(false)).toEqual([true, 2n]);
});
