/** Tests upgrades and downgrades between 3.5, 3.6 and 3.7 under write load, with and without real etcd members. */
import path from "node:path";
import { expect, it } from "vitest";
import { ctl } from "../harness/cluster.ts";
import type { WriteLoad } from "../harness/load.ts";
import { httpGet, Member, must, ourBin, realBin, temporaryFolder, until } from "../harness/processes.ts";
import { replace, underLoad } from "../harness/scenarios.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";

/** Folders with the `etcd` of these releases. */
const real36 = process.env["ETCD_REAL_36_BIN"] ?? "";
const real37 = process.env["ETCD_REAL_37_BIN"] ?? "";

const AS_36 = "--emulated-version=3.6";
const AS_37 = "--emulated-version=3.7";
const LIGHT_LOAD = { rounds: 1, load: { workers: 3, pauseMs: 20 } };

/** Returns the minor releases in `/version`: server, cluster, and since 3.6 storage. */
async function versionsOf({ endpoint }: { readonly endpoint: string }): Promise<string> {
  const report = JSON.parse(await httpGet(`http://${endpoint}/version`)) as Record<string, string>;
  return Object.values(report)
    .map((version) => version.substring(0, 3))
    .join(" ");
}

async function untilVersions(members: readonly { readonly endpoint: string }[], expected: string): Promise<void> {
  for (const member of members) {
    await until(`${member.endpoint} reports ${expected}`, async () => (await versionsOf(member)) === expected);
  }
}

/** Restarts a member on its data directory, with another program or other flags. */
async function restartAs(cluster: TestCluster, load: WriteLoad, slot: Slot, bin: string, ...flags: string[]) {
  await slot.member?.stop();
  if ((slot.bin === ourBin) !== (bin === ourBin)) {
    await must("etcdutl", ["migrate", "--data-dir", slot.dataDir, "--to", bin === ourBin ? "lmdb" : "bbolt"]);
  }
  slot.bin = bin;
  slot.flags = [...slot.flags.filter((flag) => !flag.startsWith("--emulated-version")), ...flags];
  await cluster.restart(slot);
  await load.writes(10);
}

const downgrade = ({ endpoint }: Slot, ...args: string[]) =>
  must("etcdctl", ["--endpoints", endpoint, "downgrade", ...args]);

const threeOf = (cluster: TestCluster) => [...cluster.slots] as [Slot, Slot, Slot];

it("a cluster becomes 3.6 when its last member is upgraded, and returns to 3.5 by a downgrade", async () => {
  await underLoad(LIGHT_LOAD, async (cluster, load) => {
    const [first, second, third] = threeOf(cluster);
    await untilVersions(cluster.slots, "3.5 3.5");
    for (const slot of [first, second]) await restartAs(cluster, load, slot, ourBin, AS_36);
    expect(await versionsOf(first)).toBe("3.6 3.5 3.5");
    await restartAs(cluster, load, third, ourBin, AS_36);
    await untilVersions(cluster.slots, "3.6 3.6 3.6");

    // A new member needs no flag.
    await replace(cluster, load, third, ourBin);
    const added = threeOf(cluster)[2];
    expect(await versionsOf(added)).toBe("3.6 3.6 3.6");

    expect(await downgrade(first, "enable", "3.5")).toBe("Downgrade enable success, cluster version 3.6\n");
    await untilVersions([first, second], "3.6 3.5 3.5");
    await untilVersions([added], "3.5 3.5");
    const status = await (await cluster.client).maintenance.status({ endpoint: first.endpoint });
    expect(status.downgradeInfo).toEqual({ enabled: true, targetVersion: "3.5.0" });
    for (const slot of [first, second]) await restartAs(cluster, load, slot, ourBin, "--emulated-version=3.5");
    await until("the downgrade has ended", () => downgrade(first, "validate", "3.4"));
    // The restart as 3.5 must not replay an entry that sets version 3.6.
    await restartAs(cluster, load, added, ourBin, "--emulated-version=3.5");
    await untilVersions(cluster.slots, "3.5 3.5");
  });
});

it("a member of 3.6 reports that version's fields, and keeps the version after a restart or a restore", async () => {
  using folder = temporaryFolder("upgrade");
  const inFolder = (name: string) => path.join(folder.path, name);
  const dataDir = inFolder("data");
  await using member = await Member.start({ dataDir, flags: [AS_36, "--quota-backend-bytes=50000000"] });
  await untilVersions([member], "3.6 3.6 3.6");
  await ctl(member, "put", "a", "1");
  expect(JSON.parse(await ctl(member, "endpoint", "status", "-w", "json"))).toMatchObject([
    { Status: { storageVersion: "3.6.0", dbSizeQuota: 50_000_000, downgradeInfo: {} } },
  ]);
  expect(await ctl(member, "endpoint", "hashkv", "-w", "json")).toContain('"hash_revision":2');
  await ctl(member, "snapshot", "save", inFolder("backup.db"));
  await member.kill();

  await using refused = await Member.launch({ dataDir, flags: ["--emulated-version=3.5"] });
  await until("the member of 3.5 has ended", () => !refused.isRunning && refused.log.includes("invalid downgrade"));
  await using restarted = await Member.start({ dataDir });
  expect(await versionsOf(restarted)).toBe("3.6 3.6 3.6");

  for (const [emulated, expected] of Object.entries({ auto: "3.6 3.6 3.6", "3.5": "3.5 3.5" })) {
    await must("etcdutl", ["snapshot", "restore", inFolder("backup.db"), "--data-dir", inFolder(emulated)]);
    await using restored = await Member.start({ dataDir: inFolder(emulated), flags: ["--emulated-version", emulated] });
    await untilVersions([restored], expected);
    expect(await ctl(restored, "get", "a")).toBe("a\n1\n");
  }
});

it("a member that was added during a downgrade can join when all others have become 3.5", async () => {
  await using cluster = await TestCluster.start({ bins: [ourBin], flagsOf: async () => [AS_36] });
  const first = cluster.slots[0] as Slot;
  await untilVersions([first], "3.6 3.6 3.6");
  await downgrade(first, "enable", "3.5");
  await untilVersions([first], "3.6 3.5 3.5");
  const added = await cluster.addMember(ourBin, { isLearner: true });
  await first.member?.stop();
  first.flags = first.flags.filter((flag) => flag !== AS_36);
  await cluster.restart(first);
  await cluster.launch(added);
  await untilVersions([first, added], "3.5 3.5");
});

it.skipIf(!real36)("a cluster of etcd 3.6 moves to ours and back, by member replacement and in place", async () => {
  await underLoad({ ...LIGHT_LOAD, bins: [real36, real36, real36] }, async (cluster, load) => {
    await untilVersions(cluster.slots, "3.6 3.6 3.6");
    for (const bin of [ourBin, real36]) {
      for (const slot of threeOf(cluster)) await replace(cluster, load, slot, bin);
      await untilVersions(cluster.slots, "3.6 3.6 3.6");
    }
    for (const bin of [ourBin, real36]) {
      for (const slot of cluster.slots) await restartAs(cluster, load, slot, bin);
      await untilVersions(cluster.slots, "3.6 3.6 3.6");
    }
  });
});

it.skipIf(!real36 || !realBin).each([
  ["ours", 0],
  ["etcd 3.6", 2],
] as const)("etcd 3.5 takes over after a downgrade (leader: %s)", async (_name, leader) => {
  const flagsOf = async ({ bin }: Slot) => (bin === ourBin ? [AS_36] : []);
  await underLoad({ ...LIGHT_LOAD, bins: [ourBin, ourBin, real36], cluster: { flagsOf } }, async (cluster, load) => {
    const slots = threeOf(cluster);
    await untilVersions(slots, "3.6 3.6 3.6");
    await cluster.moveLeader(slots[leader]);
    await downgrade(slots[1], "enable", "3.5");
    await untilVersions(slots, "3.6 3.5 3.5");
    await downgrade(slots[1], "cancel");
    await untilVersions(slots, "3.6 3.6 3.6");
    await downgrade(slots[1], "enable", "3.5");
    await untilVersions(slots, "3.6 3.5 3.5");
    for (const slot of slots) await restartAs(cluster, load, slot, realBin as string);
    await untilVersions(slots, "3.5 3.5");
  });
});

it.skipIf(!real37)("etcd 3.7 joins and takes over a cluster that was upgraded from 3.5 to 3.6", async () => {
  await underLoad(LIGHT_LOAD, async (cluster, load) => {
    const [first, second, third] = threeOf(cluster);
    for (const slot of cluster.slots) await restartAs(cluster, load, slot, ourBin, AS_36);
    await untilVersions(cluster.slots, "3.6 3.6 3.6");
    await replace(cluster, load, first, real37);
    // This new member must not send a v2 request, which would stop etcd 3.7.
    await replace(cluster, load, second, ourBin);
    for (const slot of [third, threeOf(cluster)[2]]) await restartAs(cluster, load, slot, real37);
    await untilVersions(cluster.slots, "3.7 3.7 3.7");
  });
});

it("a cluster of 3.6 becomes 3.7 when its last member is upgraded, and returns by a downgrade", async () => {
  await underLoad({ ...LIGHT_LOAD, cluster: { flagsOf: async () => [AS_36] } }, async (cluster, load) => {
    const [first, second, third] = threeOf(cluster);
    await untilVersions(cluster.slots, "3.6 3.6 3.6");
    for (const slot of [first, second]) await restartAs(cluster, load, slot, ourBin, AS_37);
    expect(await versionsOf(first)).toBe("3.7 3.6 3.6");
    await restartAs(cluster, load, third, ourBin, AS_37);
    await untilVersions(cluster.slots, "3.7 3.7 3.7");

    // A restart needs no flag.
    await restartAs(cluster, load, third, ourBin);
    expect(await versionsOf(third)).toBe("3.7 3.7 3.7");
    await expect(downgrade(first, "validate", "3.5")).rejects.toThrow("invalid downgrade target version");

    expect(await downgrade(first, "enable", "3.6")).toBe("Downgrade enable success, cluster version 3.7\n");
    await untilVersions([first, second], "3.7 3.6 3.6");
    await untilVersions([third], "3.6 3.6 3.6");
    for (const slot of [first, second]) await restartAs(cluster, load, slot, ourBin, AS_36);
    await until("the downgrade has ended", () => downgrade(first, "validate", "3.5"));
    // The restart as 3.6 must not replay an entry that sets version 3.7.
    await restartAs(cluster, load, third, ourBin, AS_36);
    await untilVersions(cluster.slots, "3.6 3.6 3.6");
  });
});

it.skipIf(!real36 || !real37).each([
  ["ours", 0],
  ["etcd", 2],
] as const)("a cluster of ours and etcd goes from 3.6 to 3.7 and back (leader: %s)", async (_name, leader) => {
  const flagsOf = async ({ bin }: Slot) => (bin === ourBin ? [AS_36] : []);
  await underLoad({ ...LIGHT_LOAD, bins: [ourBin, ourBin, real36], cluster: { flagsOf } }, async (cluster, load) => {
    const slots = threeOf(cluster);
    await untilVersions(slots, "3.6 3.6 3.6");
    await restartAs(cluster, load, slots[0], ourBin, AS_37);
    await restartAs(cluster, load, slots[2], real37);
    await cluster.moveLeader(slots[leader]);
    await restartAs(cluster, load, slots[1], ourBin, AS_37);
    await untilVersions(slots, "3.7 3.7 3.7");

    await cluster.moveLeader(slots[leader]);
    await downgrade(slots[1], "enable", "3.6");
    await untilVersions(slots, "3.7 3.6 3.6");
    await downgrade(slots[1], "cancel");
    await untilVersions(slots, "3.7 3.7 3.7");
    await downgrade(slots[1], "enable", "3.6");
    await untilVersions(slots, "3.7 3.6 3.6");
    // Each program takes over a data directory of the other.
    await restartAs(cluster, load, slots[0], real36);
    await restartAs(cluster, load, slots[1], ourBin, AS_36);
    await restartAs(cluster, load, slots[2], ourBin, AS_36);
    await untilVersions(slots, "3.6 3.6 3.6");
    await until("the downgrade has ended", () => downgrade(slots[1], "validate", "3.5"));
  });
});

it.skipIf(!real37)("a cluster of etcd 3.7 moves to ours and back, by member replacement and in place", async () => {
  await underLoad({ ...LIGHT_LOAD, bins: [real37, real37, real37] }, async (cluster, load) => {
    await untilVersions(cluster.slots, "3.7 3.7 3.7");
    for (const bin of [ourBin, real37]) {
      for (const slot of threeOf(cluster)) await replace(cluster, load, slot, bin);
      await untilVersions(cluster.slots, "3.7 3.7 3.7");
    }
    for (const bin of [ourBin, real37]) {
      for (const slot of cluster.slots) await restartAs(cluster, load, slot, bin);
      await untilVersions(cluster.slots, "3.7 3.7 3.7");
    }
  });
});

it.for([
  ["this server", ourBin],
  ["etcd 3.6", real36],
] as const)("%s has the metrics of 3.6", async ([, bin], { skip }) => {
  skip(bin === "", "needs ETCD_REAL_36_BIN");
  using folder = temporaryFolder("metrics");
  const flags = ["--feature-gates=InitialCorruptCheck=true", ...(bin === ourBin ? [AS_36] : [])];
  await using member = await Member.start({ dataDir: path.join(folder.path, "data"), bin, flags });
  await expect(must("etcdctl", ["--endpoints", member.endpoint, "get", "a", "--rev=9"])).rejects.toThrow("future");
  const text = await httpGet(`${member.clientUrl}/metrics`);
  expect(text).toContain('etcd_server_feature_enabled{name="InitialCorruptCheck",stage="ALPHA"} 1\n');
  expect(text).toContain('etcd_server_feature_enabled{name="SetMemberLocalAddr",stage="ALPHA"} 0\n');
  expect(text).toContain('etcd_server_range_duration_seconds_count{success="false"} 1\n');
  expect(text).toMatch(/^etcd_network_known_peers\{Local="(\w+)",Remote="\1"\} 1$/m);
});
