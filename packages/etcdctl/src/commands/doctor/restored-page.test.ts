import { noColors } from "@etcd-ts/cli";
import { computeClusterId } from "@etcd-ts/formats/cluster-id";
import { expect, it } from "vitest";
import { examined, type MemberChanges } from "../../testing/examination.ts";
import { checks } from "./checks/index.ts";
import { bySeverity } from "./finding.ts";
import type { Examination, Outage } from "./measurements.ts";
import { restoredPage } from "./restored-page.ts";

const clusterId = computeClusterId([1n, 2n, 3n]);
const serving = (memberId: bigint, revision = 100): MemberChanges => ({
  status: { header: { memberId, clusterId, revision, raftTerm: 2 } },
});
const failing = (step: Outage["step"], more: Partial<Outage> = {}): MemberChanges => ({
  outage: { step, problem: "it fails", advice: "look", ...more },
});
const UNJOINED = { ...failing("etcd"), name: "3", endpoint: undefined };
const unlisted = (endpoint: string, changes: MemberChanges) => ({
  ...changes,
  name: endpoint,
  endpoint,
  id: undefined,
});

function check(changes: Record<string, MemberChanges>, rest: Partial<Examination> = {}) {
  const members = { a: serving(1n), b: serving(2n), c: serving(3n), ...changes };
  const examination = examined(members, { restored: { clusterId, revision: 100 }, ...rest });
  const findings = bySeverity(checks.flatMap((each) => each(examination)));
  const page = { examination, findings, colors: noColors, again: "AGAIN" };
  const text = restoredPage(page);
  return { text, commands: text.match(/(?<=\$ ).*/g) ?? [] };
}

it("a correct restore takes two lines, and other problems follow apart", () => {
  expect(check({})).toMatchObject({ text: expect.stringMatching(/^restored: 3 of 3 .*\na, b, c: .*\n$/) });
  const { text } = check({ c: { ...serving(3n), clock: { fromMs: 9000, toMs: 9500 } } });
  expect(text).toMatch(/^restored: .*\n.*\n\nThe other checks have found 1 problem: clock/);
});

it.each([
  ["http://c:2379", failing("tcp")],
  ["http://c:2379", failing("time-out", { silence: "not serving" })],
  ["http://other-address:2379", failing("tcp")],
])("a machine that has not joined, and is silent at %s, appears once with the advice to wait", (endpoint, changes) => {
  const { text, commands } = check({ c: UNJOINED, d: unlisted(endpoint, changes) });
  expect(text).toMatch(/^not known yet: 2 of 3 .*Wait.*skipped.*--data-dir.*--wal-dir/s);
  expect(text.match(/http:\S+\d/g)).toEqual(["http://c:2380"]);
  expect(commands).toEqual(["AGAIN"]);
});

it("a machine of the old cluster is not restored, and its data is saved first", () => {
  const side = (id: bigint, name: string) => {
    const source = { name, endpoint: name, canSave: true };
    return { clusterId: id, names: [name], source, members: [], revision: 100, keys: 1 };
  };
  const sides = [side(clusterId, "a"), side(7n, "c:2379")];
  const { text, commands } = check({ c: UNJOINED, d: unlisted("c:2379", failing("cluster")) }, { sides });
  expect(text).toMatch(/^not restored: 1 of 3 .*save.*skipped/s);
  expect(commands).toEqual(["etcdctl snapshot save cluster-1-7.db --endpoints c:2379"]);

  const twins = [side(clusterId, "a"), side(clusterId, "c")];
  expect(check({}, { sides: twins }).text).toMatch(/^not known yet: several clusters.*snapshot save/s);
});

it("other data on one machine decides the verdict, although another has not joined", () => {
  expect(check({ b: serving(2n, 99), c: UNJOINED }).text).toMatch(/^not restored: .*\nb: other data.*not joined/s);
});

it.each<[string, Record<string, MemberChanges>]>([
  ["etcdctl doctor --user root", { b: failing("login"), c: failing("login") }],
  ["etcdctl doctor --cert CERT --key KEY", { c: failing("tls", { isClientRefused: true }) }],
  ["etcdctl member remove 4", { d: { ...UNJOINED, name: "4", isLearner: true } }],
])("a cause outside the restore gets only its own step: %s", (command, changes) => {
  const { text, commands } = check(changes);
  expect(text).toMatch(/^not known yet/);
  expect(text).not.toContain("--wal-dir");
  expect(commands).toEqual([command]);
});

it("other voters than those of the restore cause a notice, but a new learner does not", () => {
  expect(check({ d: serving(4n) }).text).toContain("--force-new-cluster");
  expect(check({ d: { ...serving(4n), isLearner: true } }).text).not.toContain("--force-new-cluster");
});
