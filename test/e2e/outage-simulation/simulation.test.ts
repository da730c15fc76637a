/** `npm run outages` runs more seeds. */
import { test } from "vitest";
import { SEED } from "../../seed.ts";
import { simulate } from "./scenario.ts";

const SEEDS = 200;
/** Each has found a fault that the first seeds miss. */
const FURTHER_SEEDS: readonly number[] = [
  779, 2143, 2383, 3271, 6456, 7468, 9592, 11238, 14673, 17413, 34377, 49612, 51557, 62519, 63522, 65160,
];

test("the advice of cluster doctor ends each outage, and loses no acknowledged write", async () => {
  for (let i = 0; i < SEEDS; i++) await simulate((SEED - 1) * SEEDS + 1 + i);
  for (const seed of FURTHER_SEEDS) await simulate(seed);
});
