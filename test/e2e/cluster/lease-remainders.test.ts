// @module-tag slow
/** A long lease goes on where it was under a new leader, and no release renews it to less than its full TTL. */
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { FastClock } from "../harness/fast-clock.ts";
import { must, ourBin, realBin, until } from "../harness/processes.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";

const TTL = 3600;
const STEP_SECONDS = 1000;
/** More than a test takes. */
const SLACK_SECONDS = 290;

const ctl = ({ endpoint }: Slot, ...args: string[]) => must("etcdctl", ["--endpoints", endpoint, ...args]);

/** Starts one member with a lease that is never renewed. */
async function setUp(flags: readonly string[] = []) {
  let clock = new FastClock();
  const env = (slot: Slot) => {
    if (slot.name !== "m1" || slot.bin !== ourBin) return Promise.resolve({});
    clock = new FastClock();
    return clock.environment();
  };
  const cluster = await TestCluster.start({ bins: [ourBin], heartbeatMs: 50, electionMs: 500, env, flags });
  const [first] = cluster.slots as [Slot];
  await until("the cluster has a version", () => first.member?.log.includes("cluster version is updated"));
  const id = /lease (\w+) granted/.exec(await ctl(first, "lease", "grant", `${TTL}`))?.[1] ?? "";

  const secondsLeft = async (via: Slot): Promise<number> =>
    JSON.parse(await ctl(via, "lease", "timetolive", id, "-w", "json")).ttl;
  const pass = async (): Promise<void> => {
    const { appliedIndex } = await cluster.state(first);
    await clock.jump(STEP_SECONDS * 1000, { firesTimers: false });
    await until("the remainder is written", async () => (await cluster.state(first)).appliedIndex > appliedIndex);
  };
  const expectFullRenewal = async (via: Slot): Promise<void> => {
    await ctl(via, "lease", "keep-alive", "--once", id);
    expect(await secondsLeft(via)).toBeGreaterThan(TTL - SLACK_SECONDS);
  };
  const switchTo = async (bin: string): Promise<void> => {
    await first.member?.stop();
    if (bin === realBin) await must("etcdutl", ["migrate", "--data-dir", first.dataDir, "--to", "bbolt"]);
    first.bin = bin;
    await cluster.restart(first);
  };
  return { cluster, expectFullRenewal, first, pass, secondsLeft, switchTo };
}

test.each([
  ["the WAL", []],
  ["a raft snapshot", ["--snapshot-count=1"]],
])(
  "a lease keeps its remainder across restarts from %s, until it is renewed",
  async (_name, flags) => {
    const { cluster, expectFullRenewal, first, pass, secondsLeft, switchTo } = await setUp(flags);
    await using _cluster = cluster;
    for (const round of [1, 2]) {
      await pass();
      for (const key of ["a", "b", "c"]) await ctl(first, "put", key, "x");
      await switchTo(ourBin);
      expect(await secondsLeft(first)).toBeLessThan(TTL - round * STEP_SECONDS + SLACK_SECONDS);
    }

    await expectFullRenewal(first);
    await cluster.kill(first);
    await cluster.restart(first);
    expect(await secondsLeft(first)).toBeGreaterThan(TTL - SLACK_SECONDS);
  },
  240_000,
);

if (realBin !== undefined) {
  const bin = realBin;

  test("etcd renews a lease in full on our data directory, and the renewal holds after the way back", async () => {
    const { cluster, expectFullRenewal, first, pass, secondsLeft, switchTo } = await setUp();
    await using _cluster = cluster;
    await pass();
    await switchTo(bin);
    await expectFullRenewal(first);
    await switchTo(ourBin);
    expect(await secondsLeft(first)).toBeGreaterThan(TTL - SLACK_SECONDS);
  }, 240_000);

  test("etcd that joins later renews a lease in full, and the renewal holds under our next leader", async () => {
    const { cluster, expectFullRenewal, first, pass, secondsLeft } = await setUp();
    await using _cluster = cluster;
    await pass();
    const joined = await cluster.addMember(bin);
    await cluster.restart(joined);
    await cluster.moveLeader(joined);
    await expectFullRenewal(joined);
    await cluster.moveLeader(first);
    expect(await secondsLeft(first)).toBeGreaterThan(TTL - SLACK_SECONDS);
  }, 240_000);

  test("etcd renews a lease in full after a restore of our snapshot", async () => {
    const { cluster, expectFullRenewal, first, pass } = await setUp();
    await using _cluster = cluster;
    await pass();
    const file = path.join(cluster.folder.path, "saved.db");
    await ctl(first, "snapshot", "save", file);
    await first.member?.stop();
    fs.rmSync(first.dataDir, { recursive: true });
    const { name, dataDir, peerUrl } = first;
    const flags = [`--name=${name}`, `--data-dir=${dataDir}`, `--initial-advertise-peer-urls=${peerUrl}`];
    await must("etcdutl", ["snapshot", "restore", file, ...flags, `--initial-cluster=${name}=${peerUrl}`], { bin });
    first.bin = bin;
    await cluster.restart(first);
    await expectFullRenewal(first);
  }, 240_000);
}
