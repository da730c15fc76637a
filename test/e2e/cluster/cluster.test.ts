/**
 * Tests three members under write load while leaders are killed, members are paused, links are cut, and all members
 * restart at once: no acknowledged write is lost, no revision is assigned twice, and all members have the same history.
 * These are short versions; `npm run soak` runs the long ones.
 */
import { describe, expect, it } from "vitest";
import { leaderKills, linkCuts, pauses, restartsOfAll, snapshotKills } from "../harness/scenarios.ts";

describe("three members under load", () => {
  it("survive SIGKILL of the leader", async () => {
    const { acknowledged, gapsMs } = await leaderKills({ rounds: 3 });
    expect(acknowledged).toBeGreaterThan(0);
    process.stdout.write(`writes were unavailable for ${gapsMs.map((ms) => Math.round(ms)).join(", ")} ms\n`);
  }, 180_000);

  it("survive paused members", async () => {
    expect((await pauses({ rounds: 2 })).acknowledged).toBeGreaterThan(0);
  }, 180_000);

  it("survive cut links, in one and in both directions", async () => {
    expect((await linkCuts({ rounds: 6 })).acknowledged).toBeGreaterThan(0);
  }, 240_000);

  it("survive SIGKILL of a follower that installs a snapshot", async () => {
    expect((await snapshotKills({ rounds: 2, seed: 1 })).acknowledged).toBeGreaterThan(0);
  }, 180_000);

  it("survive a simultaneous crash of all members", async () => {
    expect((await restartsOfAll({ rounds: 1 })).acknowledged).toBeGreaterThan(0);
  }, 180_000);
});
