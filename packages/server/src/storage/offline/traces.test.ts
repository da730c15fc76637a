// Traces have only a few entries of each log. The model is the comparison of the whole logs.
import { expect, it } from "vitest";
import type { Random } from "../../lib/random.ts";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import type { ComparedLog } from "./histories.ts";
import { type Copy, compareClusters, type Found } from "./inspect.ts";
import { compareTraces, entriesText, entriesToRead, traceText } from "./traces.ts";
import type { Verified } from "./verify/index.ts";

const SEEDS = Number(process.env["TRACE_SEEDS"] ?? 60);
const MEMBERS = [0n, 1n, 2n].map((id) => ({ id, name: `${id}`, isLearner: false, peerUrls: [], clientUrls: [] }));

/** Returns a directory whose log leaves the common history for some entries, often at the edge of what is compared. */
function directoryOf(random: Random, at: number, length: number): Found {
  const sometimes = (value: number): number => (random.below(2) === 0 ? value : 0);
  const near = (index: number): number =>
    index + ([0, 1, 63, 64, 65][random.below(5)] as number) * (random.below(3) - 1);
  const somewhere = (): number => Math.max(1, near((length / 4) * random.below(5)));
  const [firstIndex = 1, lastIndex = 1] = [sometimes(somewhere()) || 1, somewhere()].sort((a, b) => a - b);
  const commit = Math.min(lastIndex, sometimes(somewhere()) || lastIndex);
  const fork = sometimes(somewhere()) || Number.POSITIVE_INFINITY;
  const forkEnd = sometimes(fork) || Number.POSITIVE_INFINITY;
  const forkTerms = random.below(3);
  const gap = sometimes(sometimes(somewhere()));

  const isForked = (index: number): boolean => index >= fork && index <= forkEnd;
  const termOf = (index: number): number | undefined =>
    index < firstIndex || index > lastIndex || index === gap
      ? undefined
      : 2 + Math.floor(index / 700) + (isForked(index) ? forkTerms : 0);
  const signatureOf = (index: number): number | undefined =>
    termOf(index) && 10 * index + (isForked(index) ? 1 + at : 0);
  const log: ComparedLog = {
    firstIndex,
    lastIndex,
    commit,
    isFromEmpty: firstIndex === 1,
    termOf,
    signatureOf,
    [Symbol.dispose]() {},
  };

  const isDamaged = random.below(8) === 0;
  const verified = {
    memberId: BigInt(at % 3),
    clusterId: 1n,
    consistentIndex: commit,
    lastIndex: isDamaged ? Math.min(lastIndex, somewhere()) : lastIndex + sometimes(sometimes(200)),
    lastTerm: termOf(lastIndex) ?? 2,
    judgement: isDamaged ? { state: "damaged" } : undefined,
  };
  return {
    dataDir: `${at}`,
    walDir: "",
    verified: verified as Verified,
    members: MEMBERS,
    removed: new Set(),
    log: random.below(12) === 0 ? undefined : log,
    logAfter: undefined,
    revision: commit,
    provenIndex: commit + sometimes(sometimes(100)),
    isKeyless: false,
    hasUnappliedWrites: false,
    rows: new Map(),
  };
}

function tracesOf(found: readonly Found[]): string[] {
  const first = found.map((each) => traceText({ ...each, alarms: [], isAuthEnabled: false }));
  return entriesToRead(first).map(
    (request, at) => first[at] + (request ? entriesText(found[at]!.log!, request.marks) : ""),
  );
}

const summaryOf = (clusters: readonly { readonly copies: readonly Copy[] }[]): string[] =>
  clusters.map(({ copies }) =>
    copies.map((copy) => `${copy.dataDir} ${copy.problem} ${copy.isUnproven} ${copy.lacks}`).join(),
  );

it("compareTraces() judges as the comparison of the whole logs does", { timeout: 5_000 + 20 * SEEDS }, () => {
  const outcomes: string[] = [];
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = new SeededRandom(seed);
    const found = Array.from({ length: 2 + random.below(3) }, (_, at) => directoryOf(random, at, 2000));
    const whole = compareClusters(found);
    const traces = tracesOf(found);

    const summary = summaryOf(compareTraces(traces, []));
    expect(summary, `seed ${seed}`).toEqual(summaryOf(whole.clusters ?? [whole]).filter(Boolean));
    expect(entriesToRead(traces).filter(Boolean)).toEqual([]);
    outcomes.push(`${summary.length} clusters ${summary}`);
  }
  for (const outcome of ["1 clusters", "2 clusters", "outdated", "true"]) expect(outcomes.join()).toContain(outcome);
});

it("the traces of logs with millions of entries stay small", () => {
  const random = new SeededRandom(1);
  const traces = tracesOf([0, 1, 2].map((at) => directoryOf(random, at, 4_000_000)));
  expect(Math.max(...traces.map(({ length }) => length))).toBeLessThan(60_000);
});
