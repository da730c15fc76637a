/** Clients write through all members while the leadership moves. ETCD_TS_HANDOVERS sets the number of moves. */
import { connect } from "@etcd-ts/client";
import { expect, it } from "vitest";
import { SEED } from "../../seed.ts";
import { ourBin, realBin, until } from "../harness/processes.ts";
import { robustness } from "../harness/robustness.ts";
import { TestCluster, threeOfOurs } from "../harness/test-cluster.ts";

const HANDOVERS = Number(process.env["ETCD_TS_HANDOVERS"] ?? 6);
/** A busy machine must not cause an election, which does lose proposals. */
const electionMs = 3_000;

it("no write through a follower fails or is applied twice when our leader stops", async () => {
  await using cluster = await TestCluster.start({ bins: threeOfOurs, electionMs });
  const leader = await cluster.leader();
  const followers = cluster.slots.filter((slot) => slot !== leader);
  const errors: unknown[] = [];
  let written = 0;
  let isOver = false;
  const writers = [...followers, ...followers].map(async ({ endpoint }) => {
    await using client = await connect({ endpoints: endpoint });
    while (!isOver)
      await client.put("key", "").then(
        () => written++,
        (error: unknown) => errors.push(error),
      );
  });
  try {
    await until("the clients write", () => written > 50);
    await leader.member?.stop();
  } finally {
    isOver = true;
    await Promise.all(writers);
  }
  expect(errors).toEqual([]);
  expect(Math.max(...(await cluster.states()).map(({ revision }) => revision))).toBe(1 + written);
});

it.skipIf(!realBin)(
  "a mixed cluster stays linearizable through handovers, and applies no write twice",
  async () => {
    const { changes } = await robustness({
      bins: [ourBin, realBin as string, ourBin],
      rounds: HANDOVERS,
      seed: SEED,
      cluster: { hasProxies: false, flags: [], electionMs },
      async fault(cluster, random) {
        const leader = await cluster.leader();
        await cluster.moveLeader(random.pick(cluster.slots.filter((slot) => slot !== leader)));
      },
    });
    const puts = changes.flatMap(({ key, value }) => (value === undefined ? [] : `${key}=${value}`));
    expect(puts.length).toBeGreaterThan(HANDOVERS);
    expect(new Set(puts).size).toBe(puts.length);
  },
  120_000 + 10_000 * HANDOVERS,
);
