import { afterEach, expect, it } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import { Entry } from "../../pb/raftpb.ts";
import { systemFiles } from "../file-system.ts";
import { logger, removeFolders, temporaryFolder } from "../testing/small-members.ts";
import { readInBatches } from "./entry-batches.ts";
import { skimmedEntryAt } from "./entry-list.ts";
import { createWal, skimWal } from "./open.ts";

afterEach(removeFolders);

const summary = ({ index, term, data }: Entry) => [index, term, data?.length, data?.[0], data?.at(-1)];

it.each([1, 2, 3])(
  "a skimmed log with overwritten entries has every term, and is copied whole: seed %d",
  async (seed) => {
    const dir = temporaryFolder();
    const random = new SeededRandom(seed);
    const wal = await createWal(dir, Buffer.of(1), {
      clock: systemClock,
      logger,
      unsafeNoFsync: true,
      segmentBytes: 2e6,
    });
    const model: Entry[] = [];
    for (let term = 1; term <= 8; term++) {
      model.length -= random.below(Math.min(model.length, 30) + 1);
      const entries = Array.from({ length: 100 }, (_, i) => {
        const data = Buffer.alloc(i === 50 ? 1_100_000 : 1 + random.below(500), random.below(40));
        return Entry.create({ term, index: model.length + i + 1, data });
      });
      model.push(...entries);
      await wal.save(undefined, entries);
    }
    await wal.close();

    const isWanted = ({ data }: Entry) => data?.[0] === 0;
    const skimmed = await skimWal(dir, { index: 0, term: 0 }, isWanted);
    expect(skimmed.entries.length).toBeLessThanOrEqual(8 + 2 * model.filter(isWanted).length);
    expect(model.map(({ index }) => summary(skimmedEntryAt(skimmed, index) as Entry))).toEqual(
      model.map((entry) => summary(isWanted(entry) ? entry : { ...entry, data: undefined })),
    );
    expect(skimmedEntryAt(skimmed, model.length + 1)).toBeUndefined();

    const batches: unknown[][] = [];
    await readInBatches({ dir, files: systemFiles }, skimmed, async (batch) => void batches.push(batch.map(summary)));
    expect([batches.length > 1, batches.flat()]).toEqual([true, model.map(summary)]);
  },
);
