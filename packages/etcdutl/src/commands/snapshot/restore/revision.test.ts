import { expect, it } from "vitest";
import { newRevision } from "./revision.ts";

const NOW = Date.UTC(2027, 0, 1);
const DAY = 86_400_000;
const start = (revision: number, nowMs: number, more = {}): number =>
  revision + Number(newRevision({ revision, takenMs: nowMs, nowMs, ...more }).amount);

it("a later restore starts above the writes since an earlier one, whichever snapshot it takes", () => {
  const first = start(900_000_000, NOW);
  expect(start(5, NOW + 10_000)).toBeGreaterThan(first + 10 * 50_000);
  expect(start(5, NOW, { takenMs: NOW - 400 * DAY })).toBe(first);
});

it("snapshots of freshly restored clusters get a billion more, and still rise with the time", () => {
  let revision = start(5, NOW);
  for (let restores = 0; restores < 5; restores++) {
    const next = start(revision, NOW);
    expect(next).toBeGreaterThanOrEqual(revision + 1e9);
    expect(start(revision, NOW + 10_000)).toBeGreaterThan(next + 10 * 5_000);
    revision = next;
  }
});

it("a revision ahead of the clock comes with the time at which the clock passes it", () => {
  const revision = start(5, NOW);
  const { amount, aheadUntilMs } = newRevision({ revision, takenMs: NOW, nowMs: NOW });
  expect(start(5, aheadUntilMs! + 1)).toBeGreaterThan(revision + Number(amount));
  expect(newRevision({ revision, takenMs: NOW, nowMs: NOW + DAY }).aheadUntilMs).toBeUndefined();
});

it("a restore starts above the highest revision of its repository", () => {
  expect(start(5, NOW, { highest: 9e13 })).toBe(9e13 + 1e9);
});

it("with a clock that is far behind, each week of the snapshot's age still adds a billion", () => {
  expect(start(5, 15 * DAY, { takenMs: 0 })).toBe(3e9 + 5);
});

it("a revision has at most 14 digits for decades", () => {
  expect(start(5, Date.UTC(2056, 0, 1))).toBeLessThan(1e14);
});
