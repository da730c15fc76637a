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

const single = { clusterId: 2n, hasLeader: true, members: [{ id: 1n, clientUrls: [] }] };
const onlyAnswer = (revision: number) => [
  { endpoint: "a:2379", identity: undefined },
  { endpoint: "b:2379", identity: undefined },
  { endpoint: "c:2379", identity: { ...single, progress: { revision, logIndex: 4 } } },
];

it("review() takes the only cluster that answers once the others have failed, and warns about it", () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  vi.advanceTimersByTime(CHOICE_PATIENCE_MS.strong);
  const warn = vi.fn();
  const choice = new ClusterChoice({ hasSeveral: true, follows: false, warn });

  expect(choice.review(onlyAnswer(400), { isComplete: false, leftMs: 5_000 })).toBe(false);
  expect([choice.cluster, warn.mock.calls]).toEqual([undefined, []]);
  expect(choice.review(onlyAnswer(400), { isComplete: true, leftMs: 5_000 })).toBe(true);
  expect(warn.mock.calls).toEqual([[expect.stringContaining("using the only cluster that answers")]]);
});

it("review() lets no call of an export go to an empty etcd that answers alone", () => {
  const choice = new ClusterChoice({ hasSeveral: true, follows: false, refusesEmpty: true, warn: () => {} });
  expect(choice.review(onlyAnswer(1), { isComplete: true, leftMs: 0 })).toBe(false);
  expect(choice.cluster).toBeUndefined();
});

it("review() with needsMajority refuses a cluster of one that answers alone, even if it has data", () => {
  const choice = new ClusterChoice({ hasSeveral: true, follows: false, needsMajority: true, warn: () => {} });
  expect(choice.review(onlyAnswer(20), { isComplete: true, leftMs: 0 })).toBe(false);
  expect(choice.refusal(onlyAnswer(20)).message).toContain("is too small");
});
