// `cluster join` on hosts in memory. plan.test.ts has more states of the cluster.
import { beforeEach, expect, it } from "vitest";
import { FakeCluster } from "../../../testing/hosts/cluster.ts";
import type { FakeHost } from "../../../testing/hosts/host.ts";
import { PLAN } from "../job/record.ts";

const JOINED = ["admit a", "write a", "start etcd on a", "promote"];
let cluster: FakeCluster;
let host: FakeHost;
beforeEach(() => {
  cluster = new FakeCluster();
  host = cluster.host("a");
  cluster.kill("a");
});
const voters = () => cluster.history.members.filter(({ isLearner }) => !isLearner).map(({ name }) => name);

it("cluster join replaces a member, keeps its data, leaves no copy, and then changes nothing", async () => {
  const old = host.data;
  host.unit("etcd")["UnitFileState"] = "disabled";
  for (const _ of [1, 2]) expect(await cluster.run("join a")).toMatchObject({ exit: 0 });
  expect(cluster.events).toEqual(["admit a", "write a", "start etcd on a", "enable a", "promote"]);
  expect([[...host.disks.values()].includes(old!), host.files.size, voters()]).toEqual([true, 0, ["b", "c", "a"]]);
});

it("cluster join waits for the election that follows the stop of a leader", async () => {
  cluster.electionEndMs = 10_000;
  expect([(await cluster.run("join a")).exit, cluster.events]).toEqual([0, JOINED]);
});

it("cluster join refuses at once if too few voters answer for an election", async () => {
  cluster.kill("b");
  expect([(await cluster.run("join a")).exit, cluster.nowMs]).toEqual([1, 0]);
});

it("cluster join opens no more than four sessions at once, because a hardened sshd allows few", async () => {
  expect((await cluster.run("join a")).exit).toBe(0);
  expect(host.sessions.max).toBeLessThanOrEqual(4);
});

it("cluster join changes nothing in a dry run, or if the operator says no", async () => {
  expect((await cluster.run("join a --dry-run --yes")).exit).toBe(0);
  expect([(await cluster.run("join a", { answer: "n" })).exit, cluster.events]).toEqual([1, []]);
});

it.each<[string, () => unknown, RegExp]>([
  ["the host is ahead of the cluster", () => Object.assign(host.data!, { revision: 101 }), /has revision 101/],
  ["the cluster has no leader", () => cluster.kill("b"), /has no leader/],
  ["systemd needs a reload", () => Object.assign(host, { unitEdit() {} }), /\n {2}systemctl daemon-reload\n/],
  [
    "systemd has rejected the unit",
    () => Object.assign(host.unit("etcd"), { LoadState: "error" }),
    /its state is error/,
  ],
  ["force-new-cluster is set", () => Object.assign(host.flags, { "force-new-cluster": "1" }), /force-new-cluster/],
  ["a setting is there twice", () => Object.assign(host.moreSettings, { shadowed: ["ETCD_NAME in /e"] }), /its flag/],
  ["its quota is smaller", () => Object.assign(host.flags, { "quota-backend-bytes": "10" }), /has a quota of/],
  ["its release is older", () => Object.assign(host, { version: "3.4.16" }), /Install that version/],
  ["it cannot reach a peer", () => host.cutFrom.add("b"), /a cannot connect to b/],
  ["the copy would fill its disk", () => Object.assign(host, { freeKb: 1000 }), /Free disk space/],
  [
    "a restore is unfinished",
    () => host.files.set(PLAN, '{"plan":{"anyMachine":{"restored":"r:1000","members":[],"flags":[]}},"units":[]}'),
    /a restore is unfinished on a/,
  ],
  [
    "systemd would stop Patroni",
    () => [host.runPatroni(), Object.assign(host.unit("etcd"), { RequiredBy: "patroni" })],
    /would stop patroni/,
  ],
  [
    "the quorum is lost during the question",
    () => Object.assign(cluster.after, { question: () => cluster.kill("b") }),
    /cannot add/,
  ],
  [
    "its lock is lost during the question",
    () => Object.assign(cluster.after, { question: () => host.lock?.lose() }),
    /this run's lock/,
  ],
])("cluster join changes nothing if %s", async (_, change, error) => {
  change();
  const { exit, err } = await cluster.run("join a");
  expect(err).toMatch(error);
  expect([exit, cluster.events]).toEqual([1, []]);
});

it("cluster join accepts a voter that serves, although systemd needs a reload", async () => {
  cluster.launch(host);
  host.unitEdit = () => {};
  expect([(await cluster.run("join a")).exit, cluster.events]).toEqual([0, []]);
});

it("cluster join goes on despite settings that are in doubt, unless the last start had force-new-cluster", async () => {
  host.moreSettings = { doubt: "the unit etcd starts /start.sh", isEtcd: false, entries: {} };
  cluster.history.alarms.push({ memberId: "a", alarm: "CORRUPT" });
  cluster.launch(host);
  host.process!.flags["force-new-cluster"] = "true";
  expect((await cluster.run("join a")).err).toContain("restart this member by hand once");
  host.process!.flags["force-new-cluster"] = "";
  host.process!.flags["quota-backend-bytes"] = "10";
  expect(await cluster.run("join a")).toMatchObject({
    exit: 0,
    out: expect.stringContaining("Warning: a has a quota"),
  });
});

it("cluster join removes no member while its old etcd outlives the stop", async () => {
  host.disks.clear();
  cluster.launch(host);
  host.stubborn = "etcd";
  expect((await cluster.run("join a")).err).toContain("etcd still runs on a");
  expect(cluster.events).toEqual(["stop etcd on a"]);
});

it.each([/snapshot save/, /__join/, /systemctl start/, /dial.*a:2380/])(
  "cluster join goes on after a cut at %s",
  async (step) => {
    host.lost = step;
    expect((await cluster.run("join a")).err).toMatch(/is a learner.*run the same command again/);
    host.lost = undefined;
    expect([(await cluster.run("join a")).exit, voters(), cluster.history.members.length]).toEqual([
      0,
      ["b", "c", "a"],
      3,
    ]);
  },
);

it.each<[string, () => unknown, RegExp]>([
  [
    "does not answer at its peer URL",
    () => Object.assign(host.flags, { "initial-advertise-peer-urls": "http://a:1" }),
    /does not answer at its peer URL/,
  ],
  ["does not catch up", () => Object.assign(host, { isLagging: true }), /has not caught up/],
  ["exits", () => Object.assign(host, { exitsWith: "panic" }), /has exited.*panic/s],
])("cluster join does not promote a learner that %s", async (_, change, error) => {
  change();
  expect((await cluster.run("join a")).err).toMatch(error);
  expect(cluster.events).toEqual(JOINED.slice(0, -1));
});

it("cluster join writes no member from a snapshot during which the members have changed", async () => {
  const { members } = cluster.history;
  const { push } = host.programs;
  host.programs.push = (line) => {
    if (line.includes("snapshot save")) Object.assign(members[1]!, { name: `${members[1]!.name}+` });
    return push.call(host.programs, line);
  };
  expect((await cluster.run("join a")).err).toContain("keeps changing");
  expect(cluster.events).toEqual(["admit a"]);
});

it("cluster join lets the host fetch the snapshot itself, and passes it through this machine only if that fails", async () => {
  const isRelayed = () => host.programs.some((line) => line.endsWith(" cat"));
  expect([(await cluster.run("join a")).exit, isRelayed()]).toEqual([0, false]);
  cluster.kill("a");
  host.failing = /snapshot save/;
  expect([(await cluster.run("join a")).exit, isRelayed()]).toEqual([0, true]);
});

it("cluster join --replace replaces a healthy voter, and keeps its data", async () => {
  cluster.launch(host);
  expect((await cluster.run("join --replace a")).exit).toBe(0);
  expect([cluster.events, host.disks.size]).toEqual([["stop etcd on a", ...JOINED], 2]);
});

it("cluster join --replace stops no voter that the quorum needs", async () => {
  cluster = new FakeCluster("abcd");
  cluster.kill("b");
  expect([(await cluster.run("join --replace a")).err, cluster.events]).toEqual([
    expect.stringContaining("would lose its quorum"),
    [],
  ]);
});

it("cluster join --replace removes no healthy member whose name and URL the host has by mistake", async () => {
  const other = cluster.host("x");
  other.flags = { ...cluster.host("b").flags, "advertise-client-urls": "http://x:2379" };
  for (const each of [host, other]) cluster.launch(each);
  expect([(await cluster.run("join --replace x")).err, voters()]).toEqual([
    expect.stringContaining("b still answers"),
    ["a", "b", "c"],
  ]);
});
