import { expect, it } from "vitest";
import { readCatalog } from "../catalog.ts";
import { prune } from "../prune.ts";
import { Timeline } from "../testing/timeline.ts";
import { LostObjects } from "./lost-objects.ts";

function watched(timeline: Timeline) {
  const { repository, objects } = timeline;
  const reports: string[] = [];
  const lost = new LostObjects(repository, (loss) => reports.push(loss));
  return {
    reports,
    remove: (frame: number) =>
      objects.delete([...objects.keys()].find((name) => name.includes(`changes-${`${frame}`.padStart(10, "0")}`))!),
    // The timeline has one frame for each revision.
    check: async () => lost.check((await readCatalog(repository)).chains[0]!.bases.at(-1)!, timeline.revision),
  };
}

it("a lost segment before the newest base is reported once, and needs no new base", async () => {
  const { reports, remove, check } = watched(new Timeline(0).pass(5).pass(5).pass(5).base().pass(5));
  expect([await check(), reports]).toEqual([true, []]);
  remove(4);
  expect([await check(), await check()]).toEqual([true, true]);
  expect(reports).toEqual([expect.stringMatching(/changes-0+4-\*\.seg is missing; the revisions from 4 to/)]);
});

it("a lost segment after the newest base needs a new base, and is not reported again then", async () => {
  const timeline = new Timeline(0).pass(5).pass(5);
  const { reports, remove, check } = watched(timeline);
  remove(3);
  expect(await check()).toBe(false);
  timeline.base();
  expect([await check(), reports]).toEqual([true, [expect.stringContaining("is missing; saving a new base")]]);
});

it("the gaps that pruning leaves are no loss", async () => {
  const timeline = new Timeline(0).days(30);
  const { reports, check } = watched(timeline);
  const { remaining } = await prune(timeline.repository, { counts: { weekly: 3 } });
  expect(remaining.spans.length).toBeGreaterThan(1);
  expect([await check(), reports]).toEqual([true, []]);
});
