/** `npm run outages` runs more seeds. */
import { expect, test } from "vitest";
import { SEED } from "../../seed.ts";
import { simulate } from "./scenario.ts";
import { SIGNS } from "./signs.ts";

const SEEDS = 60;
/** Each has found a fault that the first seeds miss, or reaches a rare diagnosis or precaution. */
const FURTHER_SEEDS: readonly number[] = [
  24, 25, 110, 113, 124, 130, 143, 270, 341, 779, 2143, 2383, 3271, 6456, 7468, 9592, 11238, 14673, 17413, 34377, 49612,
  51557, 62519, 63522, 65160,
];
const FURTHER_HARD_SEEDS: readonly number[] = [401, 403, 409, 413, 414, 421, 425, 428, 441, 488, 681, 712, 769];

test("the advice of cluster doctor ends each outage, and loses no acknowledged write", async () => {
  const seeds = Array.from({ length: SEEDS }, (_, i) => (SEED - 1) * SEEDS + 1 + i);
  const stories: string[] = [];
  for (const seed of [...seeds, ...FURTHER_SEEDS]) stories.push(await simulate(seed));
  for (const seed of [...seeds, ...FURTHER_HARD_SEEDS]) stories.push(await simulate(seed, { isHard: true }));

  const counts = Object.entries(SIGNS).map(([name, sign]) => [name, stories.filter((each) => sign.test(each)).length]);
  const unreached = counts.filter(([, count]) => count === 0);
  expect(unreached, counts.join("; ")).toEqual([]);
});
