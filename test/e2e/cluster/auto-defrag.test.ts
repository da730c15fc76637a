import fs from "node:fs";
import path from "node:path";
import { type Client, connect } from "@etcd-ts/client";
import { expect, it } from "vitest";
import { autoDefragUnderLoad, runsOf, untilFilesHave, untilWaiting } from "../harness/auto-defrag.ts";
import { Member, must, ourBin, realBin, temporaryFolder, until } from "../harness/processes.ts";
import { TestCluster } from "../harness/test-cluster.ts";

const RULE = ["--auto-defrag-when", "free > 2MB"];

async function freeSpace(client: Client, members: readonly { dataDir: string }[]): Promise<void> {
  for (let i = 0; i < 4; i++) await client.kv.put("large", Buffer.alloc(1_000_000));
  await untilFilesHave(members, 4_000_000);
  await client.kv.delete("large");
  const { header } = await client.kv.put("kept", "value");
  await client.kv.compact(header?.revision ?? 0, { physical: true });
}

it.skipIf(!realBin)(
  "members beside etcd take turns under load, and wait while it is down",
  async () => {
    await autoDefragUnderLoad({ bins: [ourBin, ourBin, realBin as string], minutes: 0, pauseMs: 100, writePauseMs: 1 });
  },
  120_000,
);

it("a single member waits for disk space, keeps a NOSPACE alarm, and keeps its pause over a restart", async () => {
  using folder = temporaryFolder("auto-defrag");
  const tight = path.join(folder.path, "tight");
  fs.writeFileSync(tight, "");
  const env = {
    NODE_OPTIONS: `--require ${path.join(import.meta.dirname, "../harness/tight-disk.cjs")}`,
    TIGHT_DISK_FILE: tight,
    TIGHT_DISK_BYTES: "60000000",
  };
  const auditLog = path.join(folder.path, "audit.log");
  const dataDir = path.join(folder.path, "data");
  {
    await using member = await Member.start({
      dataDir,
      env,
      flags: [...RULE, "--auto-defrag-pause=1s", "--audit-log", auditLog],
    });
    await using client = await connect({ endpoints: member.endpoint });
    await freeSpace(client, [member]);
    await untilWaiting(member, "disk");
    const before = await client.maintenance.status();
    await client.maintenance.alarm(1, 1, before.header?.memberId ?? 0n);
    fs.rmSync(tight);
    await until("it has run", async () => (await runsOf(member)) === 1);
    await until("the run has an audit line", () =>
      fs.readFileSync(auditLog, "utf8").includes('"op":"Defragment","internal":true'),
    );
    expect(fs.readFileSync(auditLog, "utf8")).not.toContain("probe");
    const after = await client.maintenance.status();
    expect(after.dbSize).toBeLessThan(before.dbSize - 2_000_000);
    expect(after.header?.revision).toBe(before.header?.revision);
    expect((await client.maintenance.alarmList()).alarms).toHaveLength(1);
  }
  await must("etcdutl", ["verify", "--data-dir", dataDir]);
  await using member = await Member.start({ dataDir, flags: ["--auto-defrag-when=size>0", "--auto-defrag-pause=1h"] });
  await untilWaiting(member, "pause");
  expect(await runsOf(member)).toBe(0);
});

it("a voter and a learner defragment with authentication on", async () => {
  await using cluster = await TestCluster.start({ bins: [ourBin], flags: [...RULE, "--auto-defrag-pause=0s"] });
  const learner = await cluster.addMember(ourBin, { isLearner: true });
  await cluster.launch(learner);
  // A member that is still catching up would defragment for that reason.
  await until("the learner serves", async () => (await runsOf(learner)) === 0);
  const admin = await cluster.client;
  await admin.auth.userAdd("root", "secret");
  await admin.auth.userGrantRole("root", "root");
  await admin.auth.enable();
  await using client = await connect({ endpoints: cluster.slots[0]?.endpoint, username: "root", password: "secret" });
  await freeSpace(client, cluster.slots);
  for (const slot of cluster.slots) await until(`${slot.name} has run`, async () => (await runsOf(slot)) > 0);
  expect((await client.kv.get("", { prefix: true })).kvs.map(({ key }) => `${Buffer.from(key)}`)).toEqual(["kept"]);
});
