/** `etcdctl cluster restart`, with stand-ins for ssh, systemd and the containers. */
import fs from "node:fs";
import { AlarmAction, AlarmType } from "@etcd-ts/client/wire";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { type Ended, ourBin, realBin, run, runFile, type RunOptions, until } from "../harness/processes.ts";
import { StandInHosts } from "../harness/stand-in-hosts.ts";
import type { Slot } from "../harness/test-cluster.ts";

const changeSetting = (from: string, to: string): string => `sed -i "s,${from},${to}," $STAND_IN_STATE/etcd.start`;

describe.runIf(process.platform === "linux")("cluster restart", () => {
  let hosts: StandInHosts;
  let followers: Slot[];
  const restart = (words: readonly string[], options?: RunOptions): Promise<Ended> =>
    hosts.etcdctl(["cluster", "restart", "--pause=0s", ...words], options);
  const advised = ({ stderr }: Ended): string => /resume with:\n {2}(.*)/.exec(stderr)?.[1] ?? "";

  beforeAll(async () => {
    hosts = await StandInHosts.start(3);
  });
  beforeEach(async () => {
    await hosts.reset();
    const leader = await hosts.cluster.leader();
    followers = hosts.cluster.slots.filter((slot) => slot !== leader);
  });
  afterAll(() => hosts?.[Symbol.asyncDispose]());

  it("leaves a member stopped after a failed command, touches no other, and prints a command that goes on", async () => {
    const [first, second] = followers.map(({ name }) => name);
    const command = `echo "it's $STAND_IN_STATE"; test -e ${hosts.path("fixed")} || exit 255`;
    const failed = await restart(["--run", command, first!, second!]);
    expect(failed.stdout).toContain(`  it's ${hosts.path(first!)}\n`);
    expect(failed.stderr).toMatch(new RegExp(`exit code 255\n${first} is stopped.*Not restarted yet: ${second}`, "s"));
    expect([failed.code, hosts.events()]).toEqual([1, [`${first} stop etcd`]]);

    hosts.write("fixed", "");
    const { code, stdout, stderr } = await hosts.sh(advised(failed));
    expect([code, hosts.events().slice(1)], stderr).toEqual([
      0,
      [`${first} start etcd`, `${second} stop etcd`, `${second} start etcd`],
    ]);
    expect(stdout).toContain(`${second} is healthy again. Its release and its settings are as before.`);
  });

  it("does not start a member whose command has set force-new-cluster", async () => {
    const { name } = followers[0]!;
    const { code, stderr } = await restart([
      "--run",
      'sed -i "s/ --name/ --force-new-cluster --name/" $STAND_IN_STATE/etcd.start',
      name,
    ]);
    expect([code, hosts.events()]).toEqual([1, [`${name} stop etcd`]]);
    expect(stderr).toContain(`force-new-cluster is set in the unit etcd on ${name}`);
  });

  it("keeps the command itself from starting a member with a forgotten force-new-cluster", async () => {
    const { name } = followers[0]!;
    hosts.write(`${name}/etcd.show`, "Environment=ETCD_FORCE_NEW_CLUSTER=true\n");
    const { code } = await restart(["--run", "systemctl start etcd", name]);
    expect([code, hosts.events()]).toEqual([1, [`${name} stop etcd`]]);
    expect(fs.readdirSync(hosts.path(`${name}/systemd/etcd.service.d`))).toEqual([]);
  });

  it("follows data that the command has moved together with its setting", async () => {
    const slot = followers[0]!;
    const { name, dataDir } = slot;
    const moved = `${dataDir}.moved`;
    // The stand-in for systemd starts etcd on the slot's directory.
    Object.assign(slot, { dataDir: moved });
    const command = `mv ${dataDir} ${moved} && ${changeSetting(dataDir, moved)}`;
    const { code, stdout, stderr } = await restart(["--run", command, name, "-w=json"]);
    expect([code, stdout && JSON.parse(stdout).hosts[0].dataDir], stderr).toEqual([0, moved]);
  });

  it("after Ctrl-C in the command, starts the member, or says why not", async () => {
    const { name } = followers[0]!;
    const interrupt = (command: string) =>
      restart(["--run", `${command}; echo begun`, name, "-w=json"], { interruptAt: /\n {2}begun\n$/ });
    expect([(await interrupt("true")).code, hosts.events()]).toEqual([
      130,
      [`${name} stop etcd`, `${name} start etcd`],
    ]);

    await hosts.reset();
    const { code, stderr } = await interrupt(changeSetting(" --name", " --force-new-cluster --name"));
    expect([code, hosts.events()]).toEqual([130, [`${name} stop etcd`]]);
    expect(stderr).toContain("force-new-cluster is set");
  });

  it("stops at a member that exits, and shows its log", async () => {
    const slot = followers[0]!;
    const { flags } = slot;
    slot.flags = [...flags, "--quota-backend-bytes=8GB"];
    const { code, stderr } = await restart(followers.map(({ name }) => name)).finally(() => {
      slot.flags = flags;
    });
    expect(stderr).toMatch(/has exited\nThe end of the journal.*8GB/s);
    expect([code, hosts.events()]).toEqual([1, [`${slot.name} stop etcd`, `${slot.name} start etcd`]]);
  });

  it("starts a member only after its host has a new boot ID", async () => {
    const [first, second] = followers.map(({ name }) => name);
    const { code, stderr } = await restart(["--reboot", first!, second!]);
    const eventsOf = (name?: string) =>
      ["stop etcd", "reboots", "has booted", "start etcd"].map((event) => `${name} ${event}`);
    expect([code, hosts.events()], stderr).toEqual([0, [...eventsOf(first), ...eventsOf(second)]]);
  });

  it("starts all members that are down before it waits, if there is no quorum", async () => {
    for (const { member } of followers) await member!.stop();
    const { code, stderr } = await restart(followers.map(({ name }) => name));
    expect([code, hosts.events()], stderr).toEqual([0, followers.map(({ name }) => `${name} start etcd`)]);
  });

  it("shows the settings that wait on the disk, and those that have changed", async () => {
    const slot = followers[0]!;
    slot.flags = [...slot.flags, "--snapshot-count=77"];
    const unit = hosts.path(`${slot.name}/etcd.start`);
    fs.writeFileSync(unit, fs.readFileSync(unit, "utf8").replace(" --name", " --snapshot-count=77 --name"));
    const { stdout, stderr } = await restart([slot.name, "-w=json"]);
    expect(stderr).toMatch(/this restart will apply:\n {2}snapshot-count: not set -> 77\n.*Continue/s);
    expect(JSON.parse(stdout).hosts[0].changes).toEqual([{ setting: "snapshot-count", after: "77" }]);
  });

  it("goes on during NOSPACE and with a learner, and takes the leader last, after it has handed over", async () => {
    const leader = await hosts.cluster.leader();
    const learner = await hosts.cluster.addMember(ourBin, { isLearner: true });
    await hosts.cluster.launch(learner);
    await hosts.addHost(learner);
    await until("the learner has stored its name", async () =>
      (await run("etcdutl", ["check", "member", "--data-dir", learner.dataDir])).stdout.includes("(m4)"),
    );
    await (await hosts.cluster.client).maintenance.alarm(AlarmAction.Activate, AlarmType.NoSpace, leader.id!);
    const { code, stdout, stderr } = await restart([leader.name, learner.name]);
    expect([code, hosts.events().map((event) => event.slice(0, 2))], stderr).toEqual([
      0,
      ["m4", "m4", leader.name, leader.name],
    ]);
    expect(stdout).toContain("Transferring leadership");
  });
});

it.runIf(process.platform === "linux")("cluster restart names the outage of a cluster of one", async () => {
  await using hosts = await StandInHosts.start(1);
  const { code, stderr } = await hosts.etcdctl(["cluster", "restart", "m1"]);
  expect(stderr).toContain("With one voter, the cluster serves no request while a voter is stopped. Continue?");
  expect([code, hosts.events()]).toEqual([0, ["m1 stop etcd", "m1 start etcd"]]);
});

it.runIf(process.platform === "linux" && realBin)(
  "cluster restart starts a member that is down, but not beside a restored cluster with a higher revision",
  async () => {
    await using hosts = await StandInHosts.start(3, realBin);
    const { cluster } = hosts;
    const [a, b, old] = cluster.slots;
    const env = { ETCDCTL_ENDPOINTS: a!.endpoint };
    const backup = hosts.path("backup.db");
    await (await cluster.client).put("early", "1");
    expect((await hosts.etcdctl(["snapshot", "save", backup], { env })).code).toBe(0);
    // Each election raises the term, which a restore resets.
    for (const slot of [a, b, a, b, a, b, a]) await cluster.moveLeader(slot!);
    await old!.member!.stop();
    const started = await hosts.etcdctl(["cluster", "restart", "--yes", old!.name]);
    expect([started.code, hosts.events()], started.stderr).toEqual([0, ["m3 start etcd"]]);

    for (const slot of cluster.slots) await cluster.kill(slot);
    const shared = [...a!.flags.slice(0, 2), ...a!.flags.slice(4, 6), "--bump-revision=1000", "--mark-compacted"];
    for (const { name, dataDir, peerUrl } of [a!, b!]) {
      fs.rmSync(dataDir, { recursive: true });
      const own = [`--name=${name}`, `--data-dir=${dataDir}`, `--initial-advertise-peer-urls=${peerUrl}`];
      expect((await runFile(`${realBin}/etcdutl`, ["snapshot", "restore", backup, ...own, ...shared])).code).toBe(0);
    }
    await Promise.all([a!, b!].map((slot) => cluster.restart(slot)));
    expect((await hosts.etcdctl(["put", "acknowledged", "yes"], { env })).code).toBe(0);

    const { code, stderr } = await hosts.etcdctl(["cluster", "restart", "--yes", old!.name]);
    expect([code, hosts.events()], stderr).toEqual([1, ["m3 start etcd"]]);
    expect(stderr).toMatch(/could lose writes.* are behind these hosts/s);
    expect((await hosts.etcdctl(["get", "acknowledged"], { env })).stdout).toBe("acknowledged\nyes\n");
  },
);

it.runIf(process.platform === "linux")(
  "cluster restart keeps its release if --run upgrades the tools that run it",
  async () => {
    await using hosts = await StandInHosts.start(1);
    const installed = hosts.path("installed");
    for (const name of ["bin", "dist"])
      fs.cpSync(`${ourBin}/../${name}`, `${installed}/${name}`, {
        recursive: true,
        filter: (file) => !file.endsWith(".map"),
      });
    fs.symlinkSync(`${ourBin}/../node_modules`, `${installed}/node_modules`);
    for (const tool of ["etcdctl", "etcdutl"])
      hosts.write(`bin/${tool}-ts`, `#!/bin/sh\nNODE_DISABLE_COMPILE_CACHE=1 exec ${installed}/bin/${tool} "$@"\n`);
    // The operator's machine is the host.
    hosts.write("m1/boot-id", fs.readFileSync("/proc/sys/kernel/random/boot_id", "utf8"));

    const { version } = JSON.parse(fs.readFileSync(`${ourBin}/../package.json`, "utf8"));
    const upgrade = `cd ${installed}/dist && mv chunks new && sed -i "s,chunks/,new/,g; s,${version},99.0.0,g" *.cjs new/*.cjs`;
    const { code, stdout, stderr } = await hosts.sh(`etcdctl cluster restart --run '${upgrade}' m1`);
    expect([code, hosts.events()], stderr).toEqual([0, ["m1 stop etcd", "m1 start etcd"]]);
    expect(stdout).toMatch(/Running the command on m1\nCopying the tools to m1.*\nStarting etcd on m1\n/);
    expect((await hosts.sh("etcdctl version --verbose")).stdout).toContain("etcd-ts 99.0.0");
    expect(fs.existsSync(hosts.path("m1/tools"))).toBe(false);
  },
);
