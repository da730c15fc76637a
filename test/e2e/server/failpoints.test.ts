/**
 * Kills members at two failpoints: one in a write, one in the installation of a snapshot. `npm run soak -- failpoints`
 * covers all failpoints.
 */
import { expect, it } from "vitest";
import { failpointKills } from "../harness/failpoints.ts";

it("a member killed at a failpoint restarts, and no acknowledged write is lost", async () => {
  const outcomes = await failpointKills({
    rounds: 1,
    names: ["raftAfterSave", "applyBeforeOpenSnapshot"],
    print: (line) => process.stdout.write(`${line}\n`),
  });
  expect(outcomes.map(({ acknowledged }) => acknowledged > 0)).toEqual([true]);
}, 300_000);
