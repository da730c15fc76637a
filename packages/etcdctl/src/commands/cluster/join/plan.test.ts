import { expect, it } from "vitest";
import type { View } from "../../../agent/view.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { Settings } from "../../../hosts/settings.ts";
import { viewOf } from "../../../testing/views.ts";
import { wouldBootstrapAlone, hasOwnWrites, obstaclesToJoin, planJoin, sourcesOf } from "./plan.ts";

function host(data: object = {}, flags: Record<string, string> = {}): Machine {
  const all = { name: "c", "initial-advertise-peer-urls": "http://c:2380", ...flags };
  const entries = Object.fromEntries(
    Object.entries(all).map(([name, value]) => [name, { value, path: "", origin: "f" }]),
  );
  const settings = new Settings({ program: "", entries, ofEtcdctl: {} });
  return { address: "c", settings, data: { isRunning: false, members: [], ...data } } as unknown as Machine;
}

const running = (id: string, revision = 100) => ({ isRunning: true, member: { id }, revision });
const lost = viewOf("abc", { c: "down" });
const beside = (id: string, isInUse = false): View => ({ ...lost, foreignMembers: [{ endpoint: "e", id, isInUse }] });
const empty = viewOf("abc", { a: { revision: 1 }, b: { revision: 1 }, c: "down" });
const corrupt = viewOf("abc", {}, { alarms: [{ memberId: "c", alarm: "CORRUPT" }] });
const packaged = host({ ...running("a", 1), members: [{}] });

it.each([
  ["a new host", viewOf("ab"), host(), "add", undefined],
  ["a new host of an empty cluster", viewOf("a", { a: { revision: 1 } }), host(), "add", undefined],
  ["a lost disk", lost, host(), "add", "c"],
  ["a member on a new address", lost, host({}, { "initial-advertise-peer-urls": "http://d:2380" }), "add", "c"],
  ["a host that runs as an empty cluster", beside("x"), host(running("x", 1)), "add", "c"],
  ["such a host with the ID of the old member", beside("c"), host(running("c", 1)), "add", "c"],
  [
    "a new host whose package has founded a cluster with the first member's ID",
    viewOf("ab"),
    packaged,
    "add",
    undefined,
  ],
  ["such a host beside that member alone", viewOf("a"), packaged, "add", undefined],
  ["a member with the alarm CORRUPT", corrupt, host(running("c")), "add", "c"],
  ["a learner that runs", viewOf("abc", { c: { isLearner: true } }), host(running("c")), "promote", "c"],
  ["a voter that serves", viewOf("abc"), host(running("c")), "nothing", "c"],
])("for %s, join's step is right", (_, view, machine, step, old) => {
  const plan = planJoin(view, machine, { isNamed: true });
  expect([plan.step, plan.old?.id]).toEqual([step, old]);
});

it.each([
  ["the others are two clusters", beside("x"), host(), "two clusters"],
  ["the host serves in another cluster", beside("x", true), host(running("x", 1)), "serves in another cluster"],
  ["the cluster is empty, and the host has data", empty, host({ revision: 2 }), "the cluster is empty"],
  ["the cluster is empty, and the host's data is damaged", empty, host({ members: [{}] }), "the cluster is empty"],
  ["the host is ahead", lost, host({ revision: 101 }), "has revision 101"],
  ["the cluster has no leader", { ...lost, leader: undefined }, host(), "no leader"],
  ["its name is that of a running member", viewOf("ab"), host({}, { name: "b" }), "member b at"],
  [
    "its member is connected, although silent",
    viewOf("abc", { a: { peers: ["c"] }, c: "down" }),
    host(running("c")),
    "still runs",
  ],
  ["it would stop one of two voters", viewOf("ac", {}, { alarms: corrupt.alarms }), host(running("c")), "its quorum"],
  ["only the host answers", viewOf("c", {}, { failures: ["a"] }), host(running("c")), "no member answers"],
  ["its settings lack a peer URL", lost, host({}, { "initial-advertise-peer-urls": "" }), "is unknown"],
])("join refuses if %s", (_, view, machine, error) => {
  expect(() => planJoin(view, machine, { isNamed: true })).toThrow(error);
});

it.each([
  [{}, "3.5.16", "has a quota of 2.1 GB"],
  [{ "quota-backend-bytes": "-1" }, "3.4.16", "has etcd 3.4.16"],
  [{ "quota-backend-bytes": "8589934592", "enable-v2": "true" }, "3.5.16", "enable-v2"],
  [{ "quota-backend-bytes": "8589934592" }, "3.6.5", undefined],
])("a host with %j and etcd %s has the obstacle %j beside a quota of 8 GiB", (flags, version, text) => {
  const obstacles = obstaclesToJoin(viewOf("a", { a: { quota: 2 ** 33 } }), {
    ...host({}, flags),
    release: { version, own: "" },
  });
  expect(obstacles).toEqual(text ? [{ text: expect.stringContaining(text), weight: "certain" }] : []);
});

it("settings that list only their own member found a cluster, unless the state is existing", () => {
  const all = [
    {},
    { "initial-cluster": "c=1,c=2" },
    { "initial-cluster": "a=1,c=2" },
    { "initial-cluster-state": "existing" },
  ];
  expect(all.map((flags) => wouldBootstrapAlone(host({}, flags as Record<string, string>)))).toEqual([
    true,
    true,
    false,
    false,
  ]);
});

it("a host has writes of its own only if it is a cluster of one that is not empty", () => {
  const all = [host({ members: [{}], revision: 2 }), packaged, host({ members: [{}, {}], revision: 2 })];
  expect(all.map((each) => hasOwnWrites(each, []))).toEqual([true, false, false]);
});

it("the data comes from a follower, unless that has the alarm CORRUPT", () => {
  const firstOf = (view: View) => sourcesOf(view, undefined)[0]?.id;
  expect([firstOf(viewOf("ac")), firstOf(viewOf("ac", {}, { alarms: corrupt.alarms }))]).toEqual(["c", "a"]);
});
