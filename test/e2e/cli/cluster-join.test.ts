/** `etcdctl cluster join` beside each kind of server, with stand-ins for ssh and systemd. */
import fs from "node:fs";
import { describe, expect, it } from "vitest";
import { ourBin, realBin, recordedBin } from "../harness/processes.ts";
import { StandInHosts } from "../harness/stand-in-hosts.ts";

const SLOW = { tags: ["slow"] };
const STOCK = { "3.4": process.env["ETCD_REAL_34_BIN"], "3.5.16": recordedBin, "3.5": realBin };

async function expectWhole(hosts: StandInHosts, name: string): Promise<void> {
  const { cluster } = hosts;
  const members = await cluster.refreshIds();
  expect(members.filter(({ isLearner }) => !isLearner)).toHaveLength(3);
  // The member also survives a restart, and can lead.
  const slot = cluster.slots.find((each) => each.name === name)!;
  await cluster.kill(slot);
  await cluster.restart(slot);
  await cluster.moveLeader(slot);
  expect((await hosts.etcdctl(["put", "after", "1"])).code).toBe(0);
  expect((await cluster.settledHash()).revision).toBeGreaterThan(2);
}

describe.runIf(process.platform === "linux")("cluster join", () => {
  it("replaces a damaged member, keeps its files, goes on after a cut at each step, and then changes nothing", async () => {
    await using hosts = await StandInHosts.start(3);
    const { member, dataDir } = hosts.cluster.slots[2]!;
    await hosts.etcdctl(["put", "before", "1"]);
    await member!.stop();
    fs.writeFileSync(`${dataDir}/member/snap/db.lmdb`, "damaged");
    hosts.write("m3/etcd.disabled", "");
    const join = (...flags: string[]) => hosts.etcdctl(["cluster", "join", "m3", ...flags]);

    for (const step of ["__join", "systemctl enable"]) {
      hosts.write("m3/lost", step);
      expect((await join()).stderr).toMatch(/connection to m3 is lost\nm3 is a learner.*run the same command again/);
    }
    fs.rmSync(hosts.path("m3/lost"));
    const { code, stdout, stderr } = await join();
    expect([code, stdout], stderr).toEqual([
      0,
      expect.stringMatching(/1. enable etcd\n2. promote m3.*is a healthy voter/s),
    ]);

    const [kept, ...more] = fs.readdirSync(dataDir).filter((name) => name.startsWith("member.replaced-"));
    expect([fs.readFileSync(`${dataDir}/${kept}/snap/db.lmdb`, "utf8"), more]).toEqual(["damaged", []]);
    expect(["m3/etcd.disabled", "m3/work"].filter((name) => fs.existsSync(hosts.path(name)))).toEqual([]);
    expect(JSON.parse((await join("-w=json")).stdout)).toMatchObject({ member: "m3", isChanged: false });
    expect(hosts.events()).toEqual(["m3 start etcd"]);
    await expectWhole(hosts, "m3");
  });

  for (const [title, bin] of [...Object.entries(STOCK), ["etcd-ts", ourBin]]) {
    it.skipIf(!bin)(
      `replaces a member that runs as an empty cluster beside ${title}, with authentication`,
      SLOW,
      async () => {
        await using hosts = await StandInHosts.start(3, bin);
        const slot = hosts.cluster.slots[0]!;
        for (const line of ["put before 1", "user add root:pw", "user grant-role root root", "auth enable"])
          expect((await hosts.etcdctl(line.split(" "))).code).toBe(0);
        await slot.member!.stop();
        fs.rmSync(slot.dataDir, { recursive: true });
        slot.flags = [...slot.flags, "--initial-cluster", `m1=${slot.peerUrl}`];
        await hosts.cluster.restart(slot);
        await hosts.addHost(slot);

        const { code, stdout, stderr } = await hosts.etcdctl(["--user=root:pw", "cluster", "join", "m1"]);
        expect([code, stdout], stderr).toEqual([0, expect.stringContaining("starts as an empty cluster")]);
        expect((await hosts.etcdctl(["--user=root:pw", "auth", "disable"])).code).toBe(0);
        await expectWhole(hosts, "m1");
      },
    );
  }

  it("sends the promotion only to the leader, because a follower of etcd 3.5.16 drops its login", SLOW, async () => {
    await using hosts = await StandInHosts.start(3);
    const { slots } = hosts.cluster;
    await hosts.cluster.moveLeader(slots[0]!);
    await slots[2]!.member!.stop();
    fs.rmSync(slots[2]!.dataDir, { recursive: true });
    // The missing file moves the requests to the host, whose etcdctl fails a promotion that names the follower.
    hosts.write("m3/no-etcdctl", `promote .*${slots[1]!.endpoint}`);
    const { code, stdout, stderr } = await hosts.etcdctl(["cluster", "join", "--cacert=missing.crt", "m3"]);
    expect([code, stdout], stderr).toEqual([0, expect.stringContaining("is a healthy voter")]);
  });

  it("leaves a learner unpromoted that does not answer at its peer URL", SLOW, async () => {
    await using hosts = await StandInHosts.start(3);
    const slot = hosts.cluster.slots[2]!;
    await slot.member!.stop();
    const unit = hosts.path("m3/etcd.start");
    fs.writeFileSync(unit, fs.readFileSync(unit, "utf8").replaceAll(slot.peerUrl, "http://127.0.0.1:1"));
    const { code, stderr } = await hosts.etcdctl(["cluster", "join", "m3"]);
    expect([code, stderr]).toEqual([1, expect.stringContaining("does not answer at its peer URL")]);
    expect((await hosts.etcdctl(["member", "list"])).stdout.match(/true$/gm)).toHaveLength(1);
  });
});
