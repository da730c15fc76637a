/** The nightly and weekly jobs on stock members, and what the tools say when such a cluster is in trouble. */
import fs from "node:fs";
import path from "node:path";
import { describe, expect, it } from "vitest";
import { run as utl } from "../../../packages/etcdutl/src/testing/harness.ts";
import { followAdvice, runInstalled, serves } from "../harness/advice.ts";
import { freePort, Member, must, realBin, run, temporaryFolder, until } from "../harness/processes.ts";
import { type Slot, TestCluster } from "../harness/test-cluster.ts";

const bin = String(realBin);
const start = (count: number, ...flags: string[]) => TestCluster.start({ bins: Array(count).fill(bin), flags });
const ctl = ({ endpoint }: { endpoint: string }, ...words: string[]) =>
  runInstalled("etcdctl", [`--endpoints=${endpoint}`, ...words]);

async function adviceOfDoctor(slot: Slot, text: RegExp): Promise<{ member: string; command: string }[]> {
  const { findings } = JSON.parse((await ctl(slot, "doctor", "-w", "json")).stdout);
  return findings.filter((each: { text: string }) => text.test(each.text));
}

describe.skipIf(!realBin)("beside etcd", () => {
  it("a save names a lost quorum, and its advice leads to a cluster that serves", async () => {
    await using cluster = await start(2);
    const [a, b] = cluster.slots as [Slot, Slot];
    const cwd = cluster.folder.path;
    await serves(a);
    await cluster.kill(b);
    await until("it has no leader", async () => (await cluster.state(a)).leader === 0n);
    const [warned, refused] = await Promise.all([
      ctl(a, "snapshot", "save", `${cwd}/warned.db`),
      ctl(a, "snapshot", "save", `${cwd}/refused.db`, "--require-leader"),
    ]);
    const stderr = expect.stringContaining("has no leader");
    expect([warned, refused]).toMatchObject([
      { code: 0, stderr },
      { code: 5, stderr },
    ]);
    expect(fs.readdirSync(cwd).filter((name) => name.includes(".db"))).toEqual(["warned.db"]);

    await cluster.kill(a);
    const member = await cluster.launch(a);
    await until("it has started", () => member.log.includes("starting a new election"));
    const [save, doctor] = await Promise.all([
      runInstalled("etcdctl", [`--endpoints=${a.endpoint}`, "snapshot", "save", "none.db"], {
        cwd,
        interruptAt: /waiting/,
      }),
      ctl(a, "doctor", "-w", "json"),
    ]);
    for (const text of [save.stderr, doctor.stdout])
      expect([/without a quorum/.test(text), /defrag/.test(text)], text).toEqual([true, false]);
    await cluster.kill(a);
    const check = async () => {
      const words = ["snapshot", "restore", "rescue.db", `--data-dir=${a.dataDir}`, "--replace"];
      await must("etcdutl", [...words, `--initial-cluster=${a.name}=${a.peerUrl}`], { cwd });
      await cluster.restart(a);
      expect((await ctl(a, "get", "k")).stdout).toBe("k\nv\n");
    };
    await followAdvice(save.stderr, { cwd, values: { DIR: a.dataDir }, check });
  });

  it("doctor finds members that have moved without a member update, and its command connects them", async () => {
    await using cluster = await start(3, "--election-timeout=3000");
    const leader = await cluster.leader();
    const unreached = () => adviceOfDoctor(leader, /cannot reach it/);
    const urls = new Map<string, string>();
    for (const slot of cluster.slots.filter((each) => each !== leader)) {
      await cluster.kill(slot);
      await cluster.restart(slot);
    }
    expect(await unreached()).toEqual([]);
    for (const slot of cluster.slots.filter((each) => each !== leader)) {
      urls.set(slot.name, `http://127.0.0.1:${await freePort()}`);
      await cluster.kill(slot);
      slot.flags = [...slot.flags, `--listen-peer-urls=${urls.get(slot.name)}`];
      await cluster.restart(slot);
    }
    const found = await until("doctor names both members", async () => {
      const moved = (await unreached()).filter(({ member }) => urls.has(member));
      return moved.length === 2 && moved;
    });
    for (const { member, command } of found) {
      await followAdvice([command], { values: { PEER_URL: urls.get(member)! }, check: () => serves(leader) });
    }
    await until("all links work", async () => (await unreached()).length === 0);
    expect((await ctl(leader, "member", "replace", leader.name, "--dry-run")).stdout).toContain(
      leader.id!.toString(16),
    );
  });

  it("doctor's command removes a history that fills the quota, and the manual's cron lines run", async () => {
    await using cluster = await start(1, "--quota-backend-bytes=10000000", "--backend-batch-limit=1");
    const [slot, client, cwd] = [cluster.slots[0]!, await cluster.client, cluster.folder.path];
    const size = async () => (await client.maintenance.status({ endpoint: slot.endpoint })).dbSize;
    while ((await size()) < 8_300_000) await client.put("k", "v".repeat(50_000));
    expect((await ctl(slot, "space", "recover")).stdout).toContain("nothing to do");
    const { command } = (await adviceOfDoctor(slot, /so compact it/))[0]!;
    await followAdvice([command, command.replace(" --dry-run", "")], { check: () => serves(slot) });
    expect(await size()).toBeLessThan(500_000);

    const env = { HOME: cwd, XDG_CONFIG_HOME: `${cwd}/.config`, PATH: `${cwd}:${bin}` };
    await followAdvice(
      { page: "docs/operating/defragment.md" },
      {
        ...{ env, only: /maintenance/, values: { "https://10.0.0.1:2379": slot.endpoint } },
        check: (output) => expect(output).toContain("of 1 members"),
      },
    );
    fs.writeFileSync(path.join(cwd, "ssh"), '#!/bin/sh\nexec sh -c "$2"\n', { mode: 0o755 });
    await followAdvice(
      { page: "docs/operating/nightly-backup.md" },
      {
        ...{ env, cwd, only: /context add|ssh/ },
        values: {
          "--from kubeadm": "",
          "https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379": slot.endpoint,
        },
        async check() {
          const saved = fs.readdirSync(cwd).find((name) => /^etcd-\w+\.gz$/.test(name));
          expect(await must("etcdutl", ["get", `${saved}`, "k"], { cwd })).toBe("k\nv\n");
        },
      },
    );
  });

  it("a learner gets new peer URLs and stays one, by member update or by the commands of its refusal", async () => {
    await using cluster = await start(1);
    const [slot] = cluster.slots as [Slot];
    const learner = await cluster.addMember(bin, { isLearner: true });
    const url = `http://127.0.0.1:${await freePort()}`;

    const { code, stderr } = await ctl(slot, "member", "update", learner.id!.toString(16), `--peer-urls=${url}`);
    if (code !== 0) await followAdvice(stderr, {});
    expect((await ctl(slot, "member", "list")).stdout).toContain(`${url}, , true`);
  });

  it("a narrower grant takes away the write permission that etcd would keep", async () => {
    await using cluster = await start(1, "--bcrypt-cost=4");
    const [slot] = cluster.slots as [Slot];
    const as = (user: string, line: string) => ctl(slot, `--user=${user}:secret`, ...line.split(" "));
    const grant = "role grant-permission app";
    for (const line of [
      ...["user add root:secret", "user add app:secret", "role add app", "user grant-role app app"],
      ...[`${grant} readwrite /app/`, `${grant} readwrite /app/ --prefix`, "auth enable"],
    ])
      await must("etcdctl", [`--endpoints=${slot.endpoint}`, ...line.split(" ")], { bin });

    await as("app", "put /app/k v");
    const { code, stdout, stderr } = await as("root", `${grant} read /app/ --prefix`);
    expect([code, stdout, stderr]).toEqual([0, "Role app updated\n", ""]);
    expect((await as("app", "put /app/k w")).stderr).toContain("permission denied");
    expect((await as("app", "get /app/k")).stdout).toBe("/app/k\nv\n");
  });

  it("the hints of an offline defragmentation lead to one that works", async () => {
    await using cluster = await start(1);
    const [slot] = cluster.slots as [Slot];
    const hintFor = async (dir: string) =>
      (await utl(["defrag", `--data-dir=${dir}`], { NO_COLOR: "1" }, [], true)).err.replaceAll(
        /\betcd[cu]tl(?= )/g,
        "$&-ts",
      );
    const env = { ETCDCTL_ENDPOINTS: slot.endpoint };
    expect(await followAdvice(await hintFor(slot.dataDir), { env })).toContain("Finished defragmenting");
    await cluster.kill(slot);
    const check = () => cluster.restart(slot).then(() => serves(slot));
    expect(await followAdvice(await hintFor(`${slot.dataDir}/member`), { check })).toContain("finished defragmenting");
  });

  it("defrag reaches a member through a forwarded port, and sees what an idle member has just freed", async () => {
    using folder = temporaryFolder("forwarded");
    const flags = [`--advertise-client-urls=http://127.0.0.1:${await freePort()}`];
    await using member = await Member.start({ bin, dataDir: path.join(folder.path, "data"), flags });
    await run("etcdctl", [`--endpoints=${member.endpoint}`, "put", "k"], { stdin: "v".repeat(1_000_000) });
    await serves(member);
    await ctl(member, "compaction", "3");
    const { stdout } = await ctl(member, "defrag", "--cluster", "--when=free > 80%", "--command-timeout=1h");
    expect(stdout).toContain("on 1 of 1 members");
  });
});
