import { expect, it } from "vitest";
import { type Catalog, readCatalog } from "./catalog.ts";
import { chooseMoment, timesOf } from "./moment.ts";
import { ownPresence } from "./presence.ts";
import type { Repository } from "./repository.ts";
import { Timeline } from "./testing/timeline.ts";

const END_MS = Date.UTC(2026, 0, 5);

/** Asks a repository whose writer has not stopped. The times are in seconds after the last one that it has confirmed. */
function choose(time: number, now: number, writtenChain = 1) {
  const periods = [{ sinceMs: END_MS - 60_000, untilMs: END_MS }];
  const spans = [{ chain: 1, bases: [], periods }];
  const catalog = {
    spans,
    writer: { ...ownPresence(), isStopped: false, head: { chain: writtenChain } },
  } as unknown as Catalog;
  const wanted = { timeMs: END_MS + time * 1000, nowMs: END_MS + now * 1000 };
  return chooseMoment({ location: "repository" } as Repository, catalog, wanted).span.chain;
}

it("the last seconds of a running backup can be restored", () => {
  expect(choose(4, 4)).toBe(1);
});

it("the seconds after a writer was killed, or has left the chain, are refused", () => {
  expect(choose(0, 3600)).toBe(1);
  expect(() => choose(4, 3600)).toThrow("is not in repository; the nearest");
  expect(() => choose(4, 4, 2)).toThrow("is not in repository; the nearest");
});

it("a time in the future is refused with the time zone in which it was read", () => {
  expect(() => choose(4, 1)).toThrow(/\(in the future; the time zone is .+\) is not in repository/);
});

it("a time that the clock has shown twice is neither listed nor guessed, and later ones use the newest base", async () => {
  const { repository } = new Timeline(END_MS)
    .pass(100_000)
    .base()
    .skip(-50_000)
    .pass(20_000)
    .skip(-60_000_000)
    .pass(10);
  const catalog = await readCatalog(repository);
  const at = (ms: number) => chooseMoment(repository, catalog, { timeMs: END_MS + ms });
  expect(() => at(60_000)).toThrow("more than once in repository, because the clock was set back: choose with");
  const seconds = (ms: number) => Math.round((ms - END_MS) / 1000);
  const listed = timesOf(catalog, catalog.spans[0]!).map(({ sinceMs, untilMs }) => [
    seconds(sinceMs),
    seconds(untilMs),
  ]);
  expect(listed.join(" ")).toBe("0,50 70,100 -59930,-59930");
  expect([at(80_000).bases.length, at(-59_929_990).bases.length]).toEqual([1, 2]);
});
