/**
 * A follower restarts after the leader has compacted the entries it needs, so it must catch up from a snapshot, without
 * an election. This test uses 20 MB; `npm run soak -- lag` uses a gigabyte and measures the effect on the leader's
 * writers.
 */
import { describe, expect, it } from "vitest";
import { laggingFollower } from "../harness/lagging.ts";

describe("a follower that is far behind", () => {
  it("catches up with a snapshot, without an election", async () => {
    const outcome = await laggingFollower({
      entries: 200,
      valueBytes: 100_000,
      fillInFlight: 4,
      idleMs: 1_000,
      print: (line) => process.stdout.write(`${line}\n`),
      // On a busy machine any process may be delayed by a second, which must not cause an election.
      cluster: {
        heartbeatMs: 500,
        electionMs: 5_000,
        flags: ["--snapshot-count", "50", "--experimental-snapshot-catchup-entries", "10"],
      },
    });
    expect(outcome).toMatchObject({ snapshotsApplied: 1, isSameLeader: true, termsAfter: outcome.termsBefore });
  }, 300_000);
});
