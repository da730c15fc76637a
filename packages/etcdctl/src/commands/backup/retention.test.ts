import { type Base, baseName, type Repository, readCatalog, segmentName } from "@etcd-ts/backup";
import fc from "fast-check";
import { expect, it } from "vitest";
import { keptBases, type Policy, removalOf } from "./retention.ts";

const HOUR_MS = 3_600_000;
const START_MS = new Date(2026, 0, 5).getTime();

/** One frame and one revision per hour. A base is saved after the hours for which `hasBase` is true. */
function history(hasBase: readonly boolean[]): Map<string, Base | undefined> {
  const objects = new Map<string, Base | undefined>();
  for (const [at, isBase] of [true, ...hasBase, false].entries()) {
    const [frame, timeMs] = [at + 1, START_MS + at * HOUR_MS];
    const revisions = { afterRevision: at, lastRevision: frame, sinceMs: START_MS, untilMs: timeMs };
    objects.set(segmentName({ chain: 1, firstFrame: frame, lastFrame: frame, ...revisions }), undefined);
    if (!isBase) continue;
    const stem = baseName(1, timeMs);
    const snapshot = { name: `${stem}.db.gz`, bytes: 1, sha256: "" };
    const moment = { earliestRevision: frame, revision: frame, timeMs, frame: frame + 1 };
    objects
      .set(snapshot.name, undefined)
      .set(`${stem}.json`, { name: `${stem}.json`, snapshot, chain: 1, ...moment } as Base);
  }
  return objects;
}

function catalogOf(objects: ReadonlyMap<string, Base | undefined>) {
  const list = async (folder = "") =>
    [...objects.keys()].filter((name) => name.startsWith(folder)).map((name) => ({ name, bytes: 1 }));
  return readCatalog({ store: { list }, readJson: async (name: string) => objects.get(name) } as unknown as Repository);
}

async function prune(objects: Map<string, Base | undefined>, policy: Policy): Promise<Base[]> {
  const catalog = await catalogOf(objects);
  const kept = keptBases(catalog, policy);
  const removal = removalOf(catalog, kept);
  for (const name of removal.markers) objects.set(name, undefined);
  for (const name of [...removal.descriptions, ...removal.objects.map(({ name }) => name)]) objects.delete(name);
  return [...kept.keys()];
}

it("--keep-daily keeps the last base of each of the last days", async () => {
  const kept = await prune(history(Array.from({ length: 80 }, (_, at) => at % 12 === 11)), { counts: { daily: 3 } });
  expect(kept.map(({ timeMs }) => (timeMs - START_MS) / HOUR_MS)).toEqual([72, 60, 36]);
});

it("pruning leaves every kept base with its changes up to the next base, and no gap that looks like a loss", async () => {
  const policies = fc.record({
    counts: fc.record({ last: fc.nat(3), hourly: fc.nat(2), daily: fc.nat(3), weekly: fc.nat(1) }),
    withinMs: fc.option(fc.nat(30 * HOUR_MS), { nil: undefined }),
  });
  const bases = fc.array(
    fc.nat(4).map((n) => n === 0),
    { maxLength: 100, size: "max" },
  );
  await fc.assert(
    fc.asyncProperty(bases, policies, policies, async (hasBase, ...twice) => {
      const objects = history(hasBase);
      for (const policy of twice) {
        const before = await catalogOf(objects);
        const kept = await prune(objects, policy);
        const { spans } = await catalogOf(objects);
        expect(spans.flatMap(({ missing }) => missing ?? [])).toEqual([]);
        expect(spans.at(-1)?.lastRevision).toBe(hasBase.length + 2);
        expect(new Set(spans.flatMap((span) => span.bases))).toEqual(new Set(kept));
        for (const base of kept) {
          const old = before.spans.find((span) => span.bases.includes(base))!;
          const end = old.bases[old.bases.indexOf(base) + 1]?.revision ?? old.lastRevision;
          expect(spans.find((span) => span.bases.includes(base))?.lastRevision).toBeGreaterThanOrEqual(end);
          expect(objects.has(base.snapshot.name)).toBe(true);
        }
      }
    }),
    { seed: 1, numRuns: 60 },
  );
});
