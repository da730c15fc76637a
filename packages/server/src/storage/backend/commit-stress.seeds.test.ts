import path from "node:path";
import { afterEach, expect, it } from "vitest";
import { LOADS, runLoad } from "../testing/commit-stress.ts";
import { removeFolders, temporaryFolder } from "../testing/small-members.ts";

const SEEDS = Number(process.env["STRESS_SEEDS"] ?? 75);

afterEach(removeFolders);

it.each(Object.keys(LOADS) as (keyof typeof LOADS)[])(
  "lmdb accounts for every page under the load %s",
  { timeout: 10_000 * SEEDS },
  async (load) => {
    const file = path.join(temporaryFolder(), "db.lmdb");
    for (let seed = 1; seed <= SEEDS; seed++) {
      await expect(runLoad(file, load, seed), `seed ${seed}`).resolves.toBeUndefined();
    }
  },
);
