import { expect, test } from "vitest";
import { Timeline } from "./timeline.ts";

function timelineOf(changes: readonly (readonly [revision: number, key: string, isDeletion?: true])[]) {
  const timeline = new Timeline(Buffer.from("/"));
  for (const [revision, key, isDeletion = false] of changes) timeline.add(revision, Buffer.from(key), isDeletion);
  return timeline.view({ from: 1, to: 1000, moment: 0 });
}

test("a timeline is by time only where all changes have times, and finds the revision at a time", () => {
  const timeline = new Timeline(Buffer.from("/"), 3, 9_000);
  const earlier = timeline.before(1);
  earlier.add(2, Buffer.from("/a"), false);
  timeline.prepend(earlier);
  timeline.add(4, Buffer.from("/a"), false, 10_100);
  timeline.add(6, Buffer.from("/a"), true, 12_500);
  expect(timeline.view({ from: 1, to: 6, moment: 0 })).toMatchObject({ byTime: undefined, timedAfter: 3 });
  expect(timeline.view({ from: 3, to: 6, moment: 0 }).byTime).toMatchObject({
    startMs: 10_000,
    widthMs: 1_000,
    bars: [
      { after: 3, puts: 1, deletions: 0 },
      { after: 5, puts: 0, deletions: 0 },
      { after: 5, puts: 0, deletions: 1 },
    ],
  });
  expect([8_999, 9_000, 12_499, 12_500].map((ms) => timeline.revisionAt(ms))).toEqual([undefined, 3, 4, 6]);
  expect([2, 4, 5].map((revision) => timeline.timeOf(revision))).toEqual([undefined, 10_100, undefined]);
});

test("changes that arrive out of order are sorted and joined by revision", () => {
  const { steps } = timelineOf([
    [2, "/a/1"],
    [5, "/a/2"],
    [3, "/b/1"],
    [5, "/b/2"],
  ]);
  expect(steps.map(({ revision, place }) => `${revision} ${place}`)).toEqual(["5 /", "3 /b/1", "2 /a/1"]);
});
