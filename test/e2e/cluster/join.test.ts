/** Our member joins a running cluster, whose leader is etcd's if there is one. */
import { expect, it } from "vitest";
import { ourBin, realBin } from "../harness/processes.ts";
import { TestCluster } from "../harness/test-cluster.ts";

it("a joining member opens its streams before it has received any entry", async () => {
  await using cluster = await TestCluster.start({ bins: [realBin ?? ourBin] });
  const learner = await cluster.addMember(ourBin, { isLearner: true });
  await cluster.restart(learner);
  const events = learner.member?.log.match(/"(?:started stream reader with remote peer|added member)"/g);
  expect(events?.[0]).toContain("stream reader");
});
