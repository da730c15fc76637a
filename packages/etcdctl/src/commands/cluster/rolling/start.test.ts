// How `cluster restart` starts members that are down, on hosts in memory.
import { beforeEach, describe, expect, it } from "vitest";
import { FakeCluster } from "../../../testing/hosts/cluster.ts";

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
});
const host = (name: string) => cluster.host(name);
const set = (names: string, change: object) => [...names].map((name) => Object.assign(host(name), change));
const setData = (name: string, change: object) => Object.assign(host(name).data!, change);

async function expectRefusal(line: string, error: RegExp) {
  const { exit, err } = await cluster.run(line);
  expect([exit, err, cluster.events]).toEqual([1, expect.stringMatching(error), []]);
}

it("cluster restart stops no members together if the majority has returned during the question", async () => {
  cluster = new FakeCluster("abcde");
  cluster.kill("c", "d", "e");
  cluster.host("c").data!.isUnproven = true;
  cluster.after["question"] = () => cluster.launch(cluster.host("d"));
  const { exit, err } = await cluster.run("restart a b c d e");
  expect([exit, err, cluster.events]).toEqual([1, expect.stringContaining("has a leader again"), []]);
});

it.each([
  ["b", 120],
  ["b", 80],
  ["a b c", 120],
  ["a b c", 80],
])("cluster restart %s starts no member at revision %d from before a restore", async (hosts, revision) => {
  cluster.kill("b");
  setData("b", { history: { ...cluster.history }, revision });
  await expectRefusal(`restart --yes ${hosts}`, /could lose writes.*Split brain/s);
});

it("cluster restart reports no split brain from data that it has read while the member started", async () => {
  cluster.kill("b");
  setData("b", { history: { ...cluster.history } });
  const startsAtTrace = (line: string) => {
    if (line.includes("__trace") && !host("b").process) cluster.launch(host("b"));
    return false;
  };
  set("b", { failing: { test: startsAtTrace } });
  const { exit, err } = await cluster.run("restart --yes a b c");
  expect([exit, err]).toEqual([1, expect.stringMatching(/a member has started.*Repeat this command/s)]);
});

it("cluster restart starts no old member if the only running host that it can read has no leader", async () => {
  cluster = new FakeCluster("abcde");
  cluster.kill("b");
  for (const name of "ade") host("c").cutFrom.add(name);
  set("ade", { login: "denied" });
  setData("b", { revision: 120 });
  await expectRefusal("restart --yes b c", /could lose writes.*are behind these hosts/s);
});

it("cluster restart waits for a learner with the voters' URLs from its data", async () => {
  Object.assign(cluster.history.members.find(({ id }) => id === "b")!, { isLearner: true });
  cluster.kill("b");
  set("ac", { login: "denied" });
  const { exit, err } = await cluster.run("restart --yes b");
  expect([exit, cluster.events], err).toEqual([0, ["start etcd on b"]]);
});

describe.each(["asks", "denied"])("cluster restart of b, while the login to the others %s,", (login) => {
  beforeEach(() => {
    cluster.kill("b");
    set("ac", { login });
  });

  it.each([
    [{ lastTerm: 3, lastIndex: 50 }, 80],
    [{ lastTerm: 2, lastIndex: 101 }, 80],
    [{ lastTerm: 1, lastIndex: 50 }, 120],
  ])("refuses a log that ends at %j, at revision %d, beside the leader", async (logEnd, revision) => {
    setData("b", { revision, logEnd });
    await expectRefusal("restart --yes b", /could lose writes.*are behind these hosts.*cluster doctor b a c\n/s);
  });

  it.each([
    { lastTerm: 2, lastIndex: 100 },
    { lastTerm: 1, lastIndex: 500 },
  ])("starts a log that ends at %j beside the leader", async (logEnd) => {
    setData("b", { revision: 80, logEnd });
    const { exit, out, err } = await cluster.run("restart --yes b");
    expect([exit, cluster.events], err).toEqual([0, ["start etcd on b"]]);
    expect(out).not.toContain("Warning");
  });

  it("stops the member again if its hash differs from a follower's", async () => {
    setData("b", { hash: 7 });
    const { exit, err } = await cluster.run("restart --yes b");
    expect([exit, cluster.events]).toEqual([1, ["start etcd on b", "stop etcd on b"]]);
    expect(err).toMatch(/b has other data than a.*--endpoints=http:..a:2379,http:..c:2379 cluster join --replace b/s);
  });

  it("leaves the member running if it is the follower that differs", async () => {
    setData("a", { hash: 7 });
    const { exit, out } = await cluster.run("restart --yes b");
    expect([exit, out]).toEqual([0, expect.stringContaining("equals the leader's, but not that of a")]);
  });

  it("warns if it cannot compare the hash", async () => {
    cluster = new FakeCluster("ab");
    Object.assign(cluster.history.members.find(({ id }) => id === "b")!, { isLearner: true });
    cluster.kill("b");
    set("a", { login });
    const { exit, out } = await cluster.run("restart --yes b");
    expect([exit, out]).toEqual([0, expect.stringContaining("Warning: the data on b could not be compared")]);
  });

  it("leaves the start without a leader to a person, and prints the command that saves the running member", async () => {
    cluster.kill("c");
    const save = /etcdctl --context= --endpoints=http:..a:2379 snapshot save a-before-restart.db/;
    await expectRefusal("restart --yes b", new RegExp(`without --yes.*${save.source}`, "s"));

    const { exit, out, err } = await cluster.run("restart b");
    expect([exit, cluster.events], err).toEqual([0, ["start etcd on b"]]);
    expect(out).toMatch(save);
    expect(err).toContain("If a was restored meanwhile, this start can overwrite its writes. Continue?");
  });
});

it("cluster restart --yes starts a member without a leader once it has read the running one", async () => {
  cluster.kill("b", "c");
  const { exit, err } = await cluster.run("restart --yes b");
  expect([exit, cluster.events], err).toEqual([0, ["start etcd on b"]]);
});

it("cluster restart of one host first copies what the start could overwrite on a running one", async () => {
  cluster.kill("b", "c");
  setData("a", { revision: 90, isUnproven: true });
  const { exit, out, err } = await cluster.run("restart --yes b");
  expect([exit, out], err).toEqual([0, expect.stringMatching(/The copy is in a:.*Starting etcd on b/s)]);
});
