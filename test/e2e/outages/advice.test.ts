/** Obeys the advice after random outages of the real etcd. ETCD_TS_OUTAGES=100 runs the first 100 seeds. */
import { expect, it } from "vitest";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { realBin } from "../harness/processes.ts";
import { Operator } from "./operator.ts";
import { FATES, type Fate, keysAt, Site, stageOutage } from "./site.ts";

const count = Number(process.env["ETCD_TS_OUTAGES"] ?? 0);
// The usual seeds have two empty disks, an old majority beside a restored member, and a damaged member that is ahead.
const seeds = count > 0 ? Array.from({ length: count }, (_, i) => i + 1) : [11, 30, 100];
/** Intact and empty disks are the usual ones. */
const DRAWN: readonly Fate[] = [...FATES, "intact", "intact", "empty disk"];

const outages = seeds.map((seed) => {
  const random = new SeededRandom(seed);
  const fates = [0, 1, 2].map(() => DRAWN[random.below(DRAWN.length)] as Fate);
  return [seed, fates.join(", "), fates, random] as const;
});

it.skipIf(!realBin).concurrent.each(outages)(
  "the advice loses no write with seed %i: %s",
  async (_seed, _title, fates, random) => {
    await using site = await Site.create();
    await stageOutage(site, fates, random);
    const disks = site.all.map(({ has }) => has).filter(({ size }) => size > 0);
    const wanted = disks[random.below(disks.length || 1)] ?? new Set();
    const operator = new Operator(site, wanted);
    await operator.recover().catch((cause) => Promise.reject(new Error(`${cause}\n${operator.transcript}`, { cause })));
    const { files, transcript } = operator;
    await site.write(site.all, "afterwards", 1);
    const [served = [], ...others] = await Promise.all(site.all.map(({ url }) => keysAt(url)));
    expect(others, transcript).toEqual([served, served]);
    expect(
      [...wanted].filter((key) => !served.includes(key)),
      transcript,
    ).toEqual([]);
    const kept = [served, ...files].flat();
    expect(
      disks.flatMap((disk) => [...disk].filter((key) => !kept.includes(key))),
      transcript,
    ).toEqual([]);
  },
  600_000,
);
