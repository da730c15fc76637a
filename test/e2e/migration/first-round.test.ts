/** An obstacle that a leader can send back leaves all members before the first is upgraded. */
import { expect, it } from "vitest";
import { run as utl } from "../../../packages/etcdutl/src/testing/harness.ts";
import { followAdvice, runInstalled } from "../harness/advice.ts";
import { httpRequest, until } from "../harness/processes.ts";
import { BINS, StockCluster } from "./stock-cluster.ts";

const SHORT_LOG = ["--snapshot-count=5", "--experimental-snapshot-catchup-entries=2"];
const migrate = (cluster: StockCluster, name: string, ...flags: string[]) =>
  utl(["migrate", "--data-dir", cluster.at(name), "--target-version=3.6", ...flags]);

/** Follows the check's advice on the stopped members. Then `c` falls behind, and gets the leader's state. */
async function expectNoObstacleAfterCatchUp(cluster: StockCluster): Promise<void> {
  for (const name of cluster.names) {
    const check = ["migrate", "--data-dir", cluster.at(name), "--target-version=3.6", "--dry-run"];
    await followAdvice((await runInstalled("etcdutl", check)).stderr, { only: /migrate/ });
  }
  for (const name of ["a", "b"]) await cluster.launch(name, "3.5", ...SHORT_LOG);
  for (let i = 0; i < 30; i++) await cluster.call("kv/put", { key: btoa("k"), value: btoa("v") });
  // After a restart, a member has no entries before its raft snapshot.
  for (const name of ["a", "b"]) {
    await cluster.members.get(name)?.untilSnapshot();
    await cluster.members.get(name)?.stop();
    await cluster.launch(name, "3.5");
  }
  expect(await migrate(cluster, "c")).toMatchObject({ code: 0, err: expect.not.stringContaining("obstacle") });
  const late = await cluster.launch("c", BINS["3.6"] ? "3.6" : "3.5");
  await until("the snapshot arrives", () => !late.isRunning || late.log.includes("applied snapshot"));
  await late.ready();
  await late.stop();
  expect((await migrate(cluster, "c", "--dry-run")).err).toContain("has no obstacle");
}

it.skipIf(!BINS["3.5"])("the advised round corrects the members", async () => {
  await using cluster = StockCluster.recorded("promoted-learners");
  await expectNoObstacleAfterCatchUp(cluster);
});

it.skipIf(!BINS["3.5"])("the advised round removes the empty directories of the v2 API", async () => {
  await using cluster = new StockCluster();
  cluster.names = ["a", "b", "c"];
  await cluster.start("3.5", "--enable-v2");
  await httpRequest(`${cluster.first.clientUrl}/v2/keys/folder/key?value=x`, { method: "PUT", timeout: 30_000 });
  await httpRequest(`${cluster.first.clientUrl}/v2/keys/folder/key`, { method: "DELETE", timeout: 30_000 });
  await cluster.start("3.5");
  await cluster.stop();
  await expectNoObstacleAfterCatchUp(cluster);
});

it.each([
  ["a cluster of one", "updated-url", []],
  ["a stopped cluster", "promoted-learners", ["--cluster-stopped"]],
  ["a cluster without an obstacle", "downgrade-enabled", []],
])("the check advises no round for %s", async (_, history, flags) => {
  await using cluster = StockCluster.recorded(history);
  const { code, err } = await migrate(cluster, "a", "--dry-run", ...flags);
  expect([code, err]).toEqual([0, expect.not.stringContaining("--target-version")]);
});

it.skipIf(!BINS["3.6"] || !BINS["3.7"])("after a migration there and back, both 3.6 and 3.7 start", async () => {
  for (const release of ["3.6", "3.7"] as const) {
    await using cluster = StockCluster.recorded("upgraded-to-3.6");
    const values = {
      "etcdctl-ts cluster restart --run": "sh -c",
      "version 3.6": "version 3.7",
      "version 3.5": "version 3.6",
      "/var/lib/etcd": cluster.at("a"),
    };
    const check = () => cluster.start(release);
    await followAdvice({ page: "docs/operating/upgrade-etcd.md" }, { only: /&& etcdutl/, values, check });
  }
});
