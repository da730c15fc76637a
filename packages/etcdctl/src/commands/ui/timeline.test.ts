import { expect, test } from "vitest";
import { Timeline } from "./timeline.ts";

function timelineOf(changes: readonly (readonly [revision: number, key: string, isDeletion?: true])[]) {
  const timeline = new Timeline(Buffer.from("/"));
  for (const [revision, key, isDeletion = false] of changes) timeline.add(revision, Buffer.from(key), isDeletion);
  return timeline.view({ from: 1, to: 1000, moment: 0 });
}

test("single deletions that follow closely count as one, apart from that of a range", () => {
  const { deletions, bars } = timelineOf([
    [2, "/pods/shop/a", true],
    [3, "/leases/x"],
    [4, "/pods/shop/ab", true],
    [5, "/pods/shop/c", true],
    [6, "/config/ab", true],
    [6, "/config/ac", true],
    [900, "/alone", true],
  ]);
  expect(deletions.map(({ revision, deletions, place }) => [revision, deletions, place])).toEqual([
    [2, 3, "/pods/shop/"],
    [6, 2, "/config/"],
    [900, 1, "/alone"],
  ]);
  expect(bars[0]).toMatchObject({ after: 1, puts: 1, deletions: 5 });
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
