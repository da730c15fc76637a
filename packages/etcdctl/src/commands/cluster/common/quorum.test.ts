import { expect, it } from "vitest";
import type { View } from "../../../agent/view.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { viewOf } from "../../../testing/views.ts";
import { inOrder, requireSameMembers } from "../rolling/checks.ts";
import { reasonsNotToStop } from "./quorum.ts";

const reasons = (view: View, name: string) =>
  reasonsNotToStop(view, view.members.find(({ id }) => id === name)!).join();
const alarm = (name: string) => ({ alarms: [{ memberId: "b", alarm: name }] });
const apart = { b: { peers: ["a"] }, c: { peers: ["a"] } };

it.each([
  ["another voter is down", viewOf("abc", { c: "down" }), "c does not answer"],
  ["one of five is down", viewOf("abcde", { e: "down" }), "e does not answer"],
  ["another voter lags", viewOf("abc", { c: { isCaughtUp: false } }), "c has not caught up"],
  ["another voter answers no read", viewOf("abc", { c: { isServing: false } }), "c answers no read"],
  ["another voter has no leader", viewOf("abc", { c: { leader: undefined } }), "c has no leader"],
  ["the others lack their link", viewOf("abc", apart), "b and c are not connected"],
  ["another member is corrupt", viewOf("abc", {}, alarm("CORRUPT")), "CORRUPT"],
  ["it is silent, and the others alone are too few", viewOf("bac", { a: "down", c: "down" }), "c does not answer"],
])("a voter cannot be spared if %s", (_, view, reason) => {
  expect(reasons(view, "a")).toContain(reason);
});

it.each([
  ["the missing link is its own", viewOf("abc", apart), "b"],
  ["the cluster is out of space", viewOf("abc", {}, alarm("NOSPACE")), "a"],
  ["a learner is down", viewOf("abcd", { d: { isLearner: true, leader: undefined } }), "a"],
  ["it is a learner", viewOf("abcd", { c: "down", d: { isLearner: true } }), "d"],
  ["it is one of two that are down among five", viewOf("abcde", { d: "down", e: "down" }), "d"],
  ["no metrics tell the links", viewOf("abc", { b: { peers: undefined }, c: { peers: undefined } }), "a"],
])("a member can be spared if %s", (_, view, name) => {
  expect(reasons(view, name)).toBe("");
});

it("a member that is down goes first, and the leader last", () => {
  const turns = [..."abc"].map((id) => ({ id, machine: { data: { member: { id } } } as Machine }));
  expect(inOrder(viewOf("abc", { c: "down" }), turns).map(({ id }) => id)).toEqual([..."cba"]);
});

it("a restart that has changed the members is a failure", () => {
  const { members } = viewOf("abc");
  expect(() => requireSameMembers(members, viewOf("a"))).toThrow("the members have changed");
  expect(() => requireSameMembers(members, viewOf("cba"))).not.toThrow();
});
