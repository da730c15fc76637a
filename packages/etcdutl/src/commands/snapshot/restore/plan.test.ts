import type { Member } from "@etcd-ts/server/storage";
import { expect, it } from "vitest";
import type { ToolIo } from "../../../context.ts";
import type { Mode, Options } from "./options.ts";
import { type Facts, leavesOutHistory, type Plan, planRestore } from "./plan.ts";
import { newRevision } from "./revision.ts";
import { warnOfMembers } from "./warning.ts";

/** A name that ends with `?` is that of a learner. */
const membersOf = (...names: string[]): Member[] =>
  names.map((name, i) => ({
    id: BigInt(0xa1 + i),
    name: name.replace("?", ""),
    isLearner: name.endsWith("?"),
    peerUrls: [`http://m${i}:1`],
    clientUrls: [],
  }));

const NOW = Date.UTC(2027, 0, 1);
const FACTS: Facts = { revision: 7, takenMs: NOW, nowMs: NOW, snapshotMembers: [], old: undefined, newToken: "new" };
const CLOCK = newRevision(FACTS).amount;
const [ONE, TWO] = [membersOf("a"), membersOf("a", "b")];
const FIXED = { token: "t", bumpRevision: 5n };

const plan = (mode: Mode, options: Partial<Options>, facts: Partial<Facts>): Plan | undefined =>
  planRestore({ mode, printsCommands: false, ...options } as Options, { ...FACTS, ...facts });

const inPlace = (members: Member[], own = members[0], options: Partial<Options> = {}): Plan =>
  plan("replace", options, { old: { members, own } })!;

it.each<[Mode, Member[], Partial<Options>, prints: boolean, token: string, bump: bigint, dropsAlarms: boolean]>([
  ["single", TWO, {}, false, "etcd-cluster", 0n, false],
  ["single", TWO, { ...FIXED, dropsAlarms: true }, false, "t", 5n, true],
  ["all", TWO, {}, false, "new", CLOCK, false],
  ["all", TWO, { token: "t", dropsAlarms: true }, false, `t-${CLOCK}`, CLOCK, true],
  ["all", TWO, FIXED, false, "t", 5n, false],
  ["all", TWO, { bumpRevision: 0n }, false, "new", 0n, false],
  ["all", TWO, { printsCommands: true, token: "t" }, true, `t-${CLOCK}`, CLOCK, false],
  ["all", TWO, { printsCommands: true, ...FIXED }, true, "t", 5n, false],
  ["all", ONE, { printsCommands: true, token: "t" }, true, "t", CLOCK, false],
  ["replace", ONE, {}, false, "new", CLOCK, true],
  ["replace", ONE, FIXED, false, "t", 5n, true],
  ["replace", ONE, { dropsAlarms: false, bumpRevision: 0n }, false, "new", 0n, false],
  ["replace", ONE, { printsCommands: true }, true, "new", CLOCK, true],
  ["replace", TWO, {}, true, `new-${CLOCK}`, CLOCK, true],
  ["replace", TWO, { token: "t" }, true, `t-${CLOCK}`, CLOCK, true],
  ["replace", TWO, { bumpRevision: 5n }, true, "new-5", 5n, true],
  ["replace", TWO, FIXED, false, "t", 5n, false],
  ["replace", TWO, { ...FIXED, printsCommands: true }, true, "t", 5n, false],
  ["replace", TWO, { ...FIXED, dropsAlarms: true }, false, "t", 5n, true],
])("planRestore() follows row %# of its rules, for the mode %s", (mode, members, options, ...wanted) => {
  const old = mode === "replace" ? { members, own: members[0] } : undefined;
  const { printsCommands, token, bump, dropsAlarms } = plan(mode, options, { snapshotMembers: members, old })!;
  expect([printsCommands, token.value, bump.value, dropsAlarms.value]).toEqual(wanted);
  expect([token.origin, bump.origin, dropsAlarms.origin].map((origin) => origin === "the flags")).toEqual(
    [options.token, options.bumpRevision, options.dropsAlarms].map((value) => value !== undefined),
  );
});

it.each<[Mode, Member[], Partial<Options>, isAsNewAsOld: boolean, drops: boolean]>([
  ["single", ONE, FIXED, false, false],
  ["single", ONE, { ...FIXED, dropsShortLeases: true }, false, true],
  ["all", TWO, {}, false, true],
  ["all", TWO, FIXED, false, false],
  ["replace", ONE, {}, false, true],
  ["replace", ONE, {}, true, false],
  ["replace", ONE, { dropsShortLeases: true }, true, true],
  ["replace", ONE, { dropsShortLeases: false }, false, false],
  ["replace", ONE, { bumpRevision: 0n }, false, false],
  ["replace", ONE, FIXED, false, true],
  ["replace", ONE, { ...FIXED, snapshotRevision: 7n }, false, false],
  ["replace", TWO, {}, false, true],
  ["replace", TWO, FIXED, false, false],
])(
  "planRestore() follows row %# of its rules for short leases, for the mode %s",
  (mode, members, options, isAsNewAsOld, drops) => {
    expect(plan(mode, options, { snapshotMembers: members, isAsNewAsOld })?.dropsShortLeases.value).toBe(drops);
  },
);

it("planRestore() takes the members from the flags, else from the old data, else from the snapshot", () => {
  const facts = { old: { members: ONE, own: ONE[0] }, snapshotMembers: membersOf("s") };
  const typed = plan("replace", { initialCluster: "f=http://f:1" }, facts);
  expect(typed?.members).toMatchObject({ value: "f=http://f:1", origin: "the flags" });
  expect(plan("replace", {}, facts)?.members).toMatchObject({ value: "a=http://m0:1", origin: "the old data" });
  const onNewDisk = plan("replace", {}, { ...facts, old: undefined });
  expect(onNewDisk?.members).toMatchObject({ value: "s=http://m0:1", origin: "the snapshot" });
  expect(plan("single", {}, facts)?.members.value).toBe("default=http://localhost:2380");
  expect(plan("all", {}, {})).toBeUndefined();
});

it("planRestore() only prints commands if nothing tells which member this machine has", () => {
  expect(plan("replace", FIXED, { snapshotMembers: TWO })).toMatchObject({ printsCommands: true, local: undefined });
  expect(plan("replace", { ...FIXED, name: "b" }, { snapshotMembers: TWO })).toMatchObject({
    printsCommands: false,
    local: { name: { value: "b", origin: "the flags" }, peerUrls: { value: "http://m1:1", origin: "the snapshot" } },
  });
});

/** Returns the cluster that a restore in place makes of the old members, and the peer URLs that it warns of. */
function chosen(...names: string[]) {
  let warnings = "";
  const write = (text: string) => {
    warnings += text;
  };
  const { members, lists } = inPlace(membersOf(...names));
  warnOfMembers({ err: { write } } as ToolIo, lists);
  return [members.value, warnings.match(/http:\S+\d/g) ?? []];
}

it("a restore names members by their IDs if they share a name, so that they stay two members", () => {
  expect(chosen("default", "default", "c")).toEqual(["a1=http://m0:1,a2=http://m1:1,c=http://m2:1", []]);
});

it("a restore warns of a learner, which it leaves out, and of a voter that has never run", () => {
  expect(chosen("a", "b?")).toEqual(["a=http://m0:1", ["http://m1:1"]]);
  expect(chosen("a", "")).toEqual(["a2=http://m1:1,a=http://m0:1", ["http://m1:1"]]);
  expect(chosen("")).toEqual(["a1=http://m0:1", []]);
});

it("a learner becomes the only member of a restored cluster only if the flags say so", () => {
  const members = membersOf("a", "b?");
  expect(inPlace(members, members[1]).local).toBeUndefined();
  expect(inPlace(members, members[1], { initialCluster: "a=http://m0:1" }).local?.name.value).toBe("a");
});

it.each<Mode>(["single", "all", "replace"])("leavesOutHistory() predicts the plan of the mode %s", (mode) => {
  for (const bumpRevision of [undefined, 0n, 5n]) {
    const { bump } = plan(mode, { bumpRevision }, { snapshotMembers: ONE })!;
    expect(leavesOutHistory({ mode, bumpRevision, compacts: false } as Options)).toBe(bump.value > 0n);
    expect(leavesOutHistory({ mode, bumpRevision, compacts: true } as Options)).toBe(true);
  }
});

it("a plain restore makes the member that its flags name", () => {
  const flags = { name: "b", peerUrls: "http://b:1", initialCluster: "default=http://localhost:2380,b=http://b:1" };
  expect(plan("single", flags, {})?.local).toMatchObject({ name: { value: "b" }, peerUrls: { value: "http://b:1" } });
});
