// What a prune must leave in a repository with a past: lost snapshots, outages, wrong clocks and replaced clusters.
import { afterEach, expect, it, vi } from "vitest";
import { type Base, readCatalog } from "./catalog.ts";
import { endName } from "./names.ts";
import { type PruneOptions, prune } from "./prune.ts";
import { removalOf } from "./removal.ts";
import { Timeline } from "./testing/timeline.ts";
import { DAY_MS, HOUR_MS } from "./time.ts";

/** A Monday. */
const NOON_MS = new Date(2026, 0, 5, 12).getTime();
const COMPACTED = "the cluster has compacted";

afterEach(() => vi.restoreAllMocks());

const basesIn = ({ objects }: Timeline): Base[] => [...objects.values()].filter(Boolean) as Base[];
const baseAt = (timeline: Timeline, at: number): Base => basesIn(timeline).at(at) ?? expect.fail("no such base");
const segmentsIn = ({ objects }: Timeline): string[] => [...objects.keys()].filter((name) => name.endsWith(".seg"));

/** Prunes, and returns the positions of the bases whose snapshots are left. */
async function left(
  timeline: Timeline,
  options: Partial<PruneOptions>,
  repository = timeline.repository,
): Promise<number[]> {
  const bases = basesIn(timeline);
  vi.spyOn(Date, "now").mockReturnValue(timeline.nowMs);
  await prune(repository, { counts: {}, ...options });
  return bases.flatMap(({ snapshot }, at) => (timeline.objects.has(snapshot.name) ? at : []));
}

it("--drop-chain without a rule removes nothing of the other chains", async () => {
  const timeline = new Timeline(NOON_MS).beginChain(COMPACTED).days(2);
  expect(await left(timeline, { counts: { last: 0, daily: 0 }, droppedChains: [1] })).toEqual([1, 2, 3]);
});

it.each([
  [{ hourly: 1 }, [3, 4]],
  [{ hourly: 1, weekly: 1 }, [1, 2, 3, 4]],
])("the rules %j keep every recent moment", async (counts, expected) => {
  const timeline = new Timeline(NOON_MS);
  for (const hours of [1, 20, 10, 2]) timeline.pass(hours * HOUR_MS).base();
  expect(await left(timeline, { counts })).toEqual(expected);
});

it.each([
  ["weekly", [27, 34]],
  ["monthly", [26]],
])("--keep-%s keeps the last base of each earlier period", async (rule, expected) => {
  expect(await left(new Timeline(NOON_MS).days(38), { counts: { [rule]: 3 } })).toEqual([...expected, 37, 38]);
});

it("--keep-within keeps the last state before an outage in which its time begins", async () => {
  const timeline = new Timeline(NOON_MS).days(2);
  timeline.nowMs += 5 * DAY_MS;
  timeline.beginChain(COMPACTED).days(1);
  expect(await left(timeline, { withinMs: 3 * DAY_MS })).toEqual([2, 3, 4]);
});

it.each([{ counts: { daily: 1 } }, { withinMs: HOUR_MS }])(
  "%j keeps what was saved before the clock was set back",
  async (options) => {
    const timeline = new Timeline(NOON_MS).days(2);
    timeline.nowMs -= 100 * DAY_MS;
    timeline.beginChain(COMPACTED).days(3);
    expect(await left(timeline, options)).toEqual([0, 1, 2, 5, 6]);
  },
);

it("a snapshot that is being saved stays, although the clock has been set back behind the newest base", async () => {
  const timeline = new Timeline(NOON_MS)
    .days(3)
    .skip(-2 * HOUR_MS)
    .base()
    .pass(HOUR_MS);
  const { name, snapshot } = baseAt(timeline, -1);
  timeline.objects.delete(name);
  expect(await left(timeline, { counts: { last: 1 } })).toEqual([3]);
  expect(timeline.objects.has(snapshot.name)).toBe(true);
});

it("a base without its snapshot does not count, and the one before it keeps the changes of both", async () => {
  const timeline = new Timeline(NOON_MS).days(3);
  timeline.objects.delete(baseAt(timeline, 2).snapshot.name);
  const needed = segmentsIn(timeline).slice(baseAt(timeline, 1).frame - 1);
  expect(await left(timeline, { counts: { last: 2 } })).toEqual([1, 3]);
  expect(segmentsIn(timeline)).toEqual(needed);
});

it.each([0, 3])(
  "a kept base keeps its changes up to the next, whose snapshot is %i revisions ahead of its frame",
  async (ahead) => {
    const timeline = new Timeline(NOON_MS).days(1).pass(1).pass(1).pass(1).days(1);
    const next = baseAt(timeline, 1);
    Object.assign(next, { revision: next.revision + ahead });
    const catalog = await readCatalog(timeline.repository);
    const staying = catalog.chains.flatMap(({ bases }) => bases).filter(({ name }) => name !== next.name);
    const { objects } = removalOf(
      catalog,
      { kept: new Map(staying.map((base) => [base, []])), held: [] },
      timeline.nowMs,
    );

    // Here, each segment has one frame and one revision.
    const removed = segmentsIn(timeline).flatMap((name, at) =>
      objects.some((each) => each.name === name) ? at + 1 : [],
    );
    expect(removed.slice(0, 2)).toEqual([1, Math.max(next.frame, next.revision) + 1]);
  },
);

it("a second prune keeps the markers that tell a pruned gap and the end of a chain from a loss", async () => {
  const timeline = new Timeline(NOON_MS).days(12);
  const end = endName(1, segmentsIn(timeline).length);
  timeline.beginChain(COMPACTED).objects.set(end, undefined);
  await left(timeline, { counts: { weekly: 2 } });
  const names = [...timeline.objects.keys()];
  await left(timeline, { counts: { weekly: 2 } });
  expect([...timeline.objects.keys()]).toEqual(names);
  expect(names).toContain(end);
});

it("the marker of a gap stays while the description of the base before it cannot be read", async () => {
  const timeline = new Timeline(NOON_MS).days(12);
  await left(timeline, { counts: { weekly: 2 } });
  const names = [...timeline.objects.keys()];
  timeline.refusals.set(baseAt(timeline, 0).name, "archived");
  await left(timeline, { counts: { weekly: 2 } });
  expect([...timeline.objects.keys()]).toEqual(names);
});

it("the base before one that the store refuses to hand out stays", async () => {
  const timeline = new Timeline(NOON_MS).days(3);
  timeline.refusals.set(baseAt(timeline, 2).snapshot.name, "refused");
  expect(await left(timeline, { counts: { last: 2 } })).toEqual([1, 2, 3]);
});

it.each(["read", "write"] as const)("no segment is removed while the store cannot %s", async (operation) => {
  const timeline = new Timeline(NOON_MS).days(12);
  const before = segmentsIn(timeline);
  const { repository } = timeline;
  repository.store[operation] = () => Promise.reject<never>(new Error("input/output error"));
  await expect(left(timeline, { counts: { weekly: 2 } }, repository)).rejects.toThrow("input/output");
  expect(segmentsIn(timeline)).toEqual(before);
});

it.each<[string, Partial<Base>, revision: number, expected: number[]]>([
  ["the same cluster", { keys: 50 }, 100, [3]],
  ["another cluster ID", { clusterId: "2" }, 100, [1, 3]],
  ["a lower revision", {}, 0, [1, 3]],
  ["another history", { isAfterGap: false }, 100, [1, 3]],
  ["far fewer keys after what seemed a gap", { keys: 49, isAfterGap: true }, 100, [1, 3]],
  ["far fewer keys in an older base", { keys: 49 }, 100, [1, 3]],
  ["another history in an older base", { chainReason: "the cluster was restored" }, 100, [1, 3]],
])("the end of a chain stays only if its cluster may have been replaced: %s", async (_, change, revision, expected) => {
  const timeline = new Timeline(NOON_MS).days(1);
  timeline.revision = revision;
  timeline.beginChain(COMPACTED).days(1);
  Object.assign(baseAt(timeline, 1), { keys: 100 });
  Object.assign(baseAt(timeline, 2), change);
  expect(await left(timeline, { counts: { last: 1 } })).toEqual(expected);
});
