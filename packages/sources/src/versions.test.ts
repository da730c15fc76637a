import { expect, test } from "vitest";
import { keyHistory } from "./history.ts";
import { CompactedError, type Source } from "./source.ts";

const key = Buffer.from("k");
const COUNT = 300;

/** Returns the history of a key that was written after these gaps, and the number of reads that it took. */
async function historyOf(gapOf: (n: number) => number, { compacted = 0, limit = Number.POSITIVE_INFINITY } = {}) {
  let last = 1;
  const revisions = Array.from({ length: COUNT }, (_, n) => (last += gapOf(n)));
  let reads = 0;
  const read = async ({ revision: asked }: { revision: number }) => {
    reads++;
    const revision = asked || last;
    if (revision < compacted) throw new CompactedError("compacted");
    const version = revisions.findLastIndex((each) => each <= revision) + 1;
    const stored = { key, value: key, version, createRevision: revisions[0], modRevision: revisions[version - 1] };
    return { revision, kvs: version > 0 ? [stored] : [], count: Math.min(version, 1) };
  };
  const found: number[] = [];
  const changes = keyHistory({ read } as unknown as Source, key, { to: 0, isWhole: false, expected: limit });
  for await (const { revision } of changes) if (found.push(revision) === limit) break;
  return { found, reads, all: revisions.toReversed() };
}

test.each<[string, (n: number) => number]>([
  ["even gaps", () => 10],
  ["uneven gaps", (n) => 1 + ((n * n * 7) % 53)],
  ["bursts", (n) => (n % 10 === 0 ? 10_000 : 1)],
  ["a burst before rare writes", (n) => (n > 280 ? 1_000 : 1)],
])("keyHistory() yields each version once, in order and with few further reads: %s", async (_name, gapOf) => {
  const { found, reads, all } = await historyOf(gapOf);
  expect(found).toEqual(all);
  expect(reads).toBeLessThan(1.35 * COUNT);
});

test("keyHistory() ends at the compaction, and not at a guess that lies before it", async () => {
  const { found, all } = await historyOf(() => 10, { compacted: 1_505 });
  expect(found).toEqual(all.filter((revision) => revision >= 1_501));
});

test("keyHistory() reads no version beyond those that are expected", async () => {
  expect(await historyOf(() => 10, { limit: 20 })).toMatchObject({ reads: 20 });
});
