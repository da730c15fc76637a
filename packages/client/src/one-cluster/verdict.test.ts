import { expect, it } from "vitest";
import type { Identity } from "./identity.ts";
import { verdictOf } from "./verdict.ts";

const listing = (...hosts: string[]) => hosts.map((host) => ({ id: 1n, clientUrls: [`http://${host}:2379`] }));
const at = (revision: number, logIndex: number) => ({ hasLeader: true, progress: { revision, logIndex } });

const real: Identity = { clusterId: 1n, ...at(500, 600), members: listing("a", "b", "c") };
const aliased: Identity = { ...real, members: listing("x", "y", "z") };
const leaderless: Identity = { ...real, hasLeader: false, members: undefined };
const guarded: Identity = { clusterId: 1n, hasLeader: true };
const proxy: Identity = { clusterId: 0n, hasLeader: true };
const blank: Identity = { clusterId: 2n, ...at(1, 4), members: listing("c") };
const written: Identity = { ...blank, ...at(20, 23) };
const restored: Identity = { clusterId: 3n, ...at(400, 4), members: listing("a") };
const twin: Identity = { ...restored, members: listing("b") };
const rebuilt: Identity = { clusterId: 4n, ...at(1, 8), members: listing("a", "b", "c") };
const starting: Identity = { ...blank, hasLeader: false, members: undefined };
const down = undefined;

function decide(
  identities: readonly (Identity | undefined)[],
  current?: Identity,
  refusesEmpty = false,
  strays: Identity[] = [],
): string {
  const views = identities.map((identity, i) => ({ endpoint: `${"abcde"[i]}:2379`, identity }));
  const { cluster, doubt } = verdictOf(views, current, refusesEmpty, strays);
  return cluster ? `${cluster.clusterId} ${doubt}` : "refused";
}

it.each([
  ["takes the majority", [real, real, blank], "1 none"],
  ["takes an empty majority", [rebuilt, rebuilt, leaderless], "4 none"],
  ["does not wait for members that a cluster lists", [real, down], "1 none"],
  ["waits a moment for members under other names", [aliased, down], "1 slight"],
  ["settles a tie by the list of members", [real, down, written], "1 none"],
  ["prefers keys to none, even without a leader", [leaderless, down, blank], "1 strong"],
  ["prefers a cluster with authentication to an empty one", [guarded, blank], "1 strong"],
  ["counts a proxy that tells nothing with the members", [guarded, proxy, blank], "1 none"],
  ["counts such a proxy with a member that tells more", [{ ...aliased, refusesWatch: true }, proxy], "1 none"],
  ["prefers a restore to an old member", [restored, down, leaderless], "3 strong"],
  ["prefers a small restore to an old member", [{ ...restored, ...at(5, 4) }, down, leaderless], "3 strong"],
  ["prefers the cluster with more endpoints", [restored, aliased, aliased, down, down], "1 strong"],
  ["takes a restore that answers alone", [restored, down, down], "3 strong"],
  ["doubts an empty etcd that answers alone", [down, down, blank], "2 strong"],
  ["refuses a used stray beside an old member", [leaderless, down, written], "refused"],
  ["doubts an empty etcd that advertises another endpoint", [blank, down, down], "2 strong"],
  ["refuses a tie", [aliased, written], "refused"],
  ["refuses two clusters with equal IDs", [restored, twin], "refused"],
])("the first choice %s", (_, identities, expected) => {
  expect(decide(identities)).toBe(expected);
});

it.each([
  ["stays in a tie", [aliased, restored], "1 none"],
  ["stays while it has a leader, unless most endpoints are another's", [aliased, twin, twin, down, down], "1 none"],
  ["stays while only an empty etcd answers", [down, down, blank], "1 none"],
  ["stays with an old member beside a used stray", [leaderless, down, written], "1 none"],
  ["follows the only cluster that answers, if that has data", [down, down, written], "2 strong"],
  ["stays during an election", [leaderless, leaderless, restored], "1 none"],
  ["follows a restore beside an old member", [restored, down, leaderless], "3 strong"],
  ["follows a new majority", [rebuilt, rebuilt, leaderless], "4 none"],
])("a job that has a cluster %s", (_, identities, expected) => {
  expect(decide(identities, real)).toBe(expected);
});

it.each([
  ["refuses an empty etcd that answers alone", [down, down, blank], "refused"],
  ["refuses it also before it has a leader", [down, down, starting], "refused"],
  ["takes an empty etcd at one of two endpoints", [down, blank], "2 strong"],
  ["takes an empty cluster of several members", [{ ...rebuilt, members: aliased.members }, down, down], "4 slight"],
  ["takes a restore that answers alone", [restored, down, down], "3 strong"],
  ["takes an empty majority", [rebuilt, rebuilt, down], "4 none"],
])("an export or a check %s", (_, identities, expected) => {
  expect(decide(identities, undefined, true)).toBe(expected);
});

it.each([
  ["stays although only that answers", [down, down, written], "1 none"],
  ["follows a restore beside it", [restored, down, written], "3 strong"],
  ["follows a restore onto its machine, with its IDs", [down, down, { ...written, ...at(400, 4) }], "2 strong"],
  ["follows it once most endpoints belong to it", [down, written, written], "2 none"],
])("a job that has seen a stray beside its cluster %s", (_, identities, expected) => {
  expect(decide(identities, real, false, [blank])).toBe(expected);
});
