/**
 * Tests clusters of our members and real ones under write load. `npm run soak -- mixed-2-1 mixed-1-2 migration` runs
 * the same tests for longer.
 */
import { describe, it } from "vitest";
import { ourBin, realBin } from "../harness/processes.ts";
import { leaderKills, migration } from "../harness/scenarios.ts";

const real = realBin ?? "";
const KILLS = Number(process.env["ETCD_MIXED_KILLS"] ?? 3);

describe.skipIf(!realBin)("a cluster of our members and real ones (needs ETCD_REAL_BIN)", () => {
  it("with two of ours and one real member survives SIGKILL of its leaders", async () => {
    await leaderKills({ rounds: KILLS, bins: [ourBin, ourBin, real] });
  }, 600_000);

  it("with one of ours and two real members survives SIGKILL of its leaders", async () => {
    await leaderKills({ rounds: KILLS, bins: [ourBin, real, real] });
  }, 600_000);

  it("migrates to our members one by one, and back, while it serves", async () => {
    await migration({ rounds: 1, from: real, to: ourBin });
  }, 600_000);
});
