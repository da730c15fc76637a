import { expect, it } from "vitest";
import { Request } from "../../pb/etcdserverpb.ts";
import { ConfChange, ConfChangeType, ConfState, Entry, EntryType } from "../../pb/raftpb.ts";
import { emptyV2Content, encodeConfChangeContext, encodeV2Store, type Member } from "../schema/index.ts";
import { type KnownLog, type MemberEvidence, newestMembers } from "./newest-members.ts";
import type { MemberTable } from "./table.ts";
import { type MemberSources, trueMembers } from "./true-members.ts";

const voter = (id: number, url = `u${id}`): Member => ({
  id: BigInt(id),
  name: "",
  peerUrls: [url],
  clientUrls: [],
  isLearner: false,
});
const learner = (id: number): Member => ({ ...voter(id), isLearner: true });
const change =
  (type: ConfChangeType, isPromote = false) =>
  (member: Member) => ({
    type: EntryType.EntryConfChange,
    data: ConfChange.encode({
      id: 0n,
      type,
      nodeId: member.id,
      context: encodeConfChangeContext({ member, isPromote }),
    }),
  });
const add = change(ConfChangeType.ConfChangeAddNode);
const promote = change(ConfChangeType.ConfChangeAddNode, true);
const update = change(ConfChangeType.ConfChangeUpdateNode);
const remove = change(ConfChangeType.ConfChangeRemoveNode);

const tableOf = (members: Member[], rest: Partial<MemberTable> = {}): MemberTable => ({
  index: 100,
  members: new Map(members.map((member) => [member.id, member])),
  removed: new Set(),
  voters: [],
  learners: [],
  ...rest,
});

function membersOf(from: MemberSources["from"], table: MemberTable, ...log: Partial<Entry>[]): Member[] {
  const entries = log.map((entry, i) => Entry.create({ ...entry, term: 1, index: i + 1 }));
  return [...trueMembers({ from, table, entries }).members.values()];
}

it("trueMembers() takes promotions, URLs and names from the log, where the table is outdated", () => {
  const data = Request.encode(
    Request.create({ id: 1n, method: "PUT", path: "/0/members/2/attributes", val: '{"name":"b"}' }),
  );
  const log = [add(voter(1)), add(learner(2)), { data }, promote(voter(2)), update(voter(1, "new"))];
  expect(membersOf("first entry", tableOf([voter(1), learner(2), voter(9)]), ...log)).toEqual([
    voter(1, "new"),
    { ...voter(2), name: "b" },
  ]);
});

it("trueMembers() omits the changes that the cluster has refused", () => {
  const members = [voter(1), learner(2)];
  const refused = [add(learner(3)), add(voter(4, "u1")), update(voter(1, "u2")), promote(voter(3)), remove(voter(1))];
  expect(membersOf("first entry", tableOf(members), ...members.map(add), ...refused)).toEqual(members);
});

it("trueMembers() keeps a second learner that the cluster has accepted", () => {
  const members = [voter(1), learner(2), learner(3)];
  expect(membersOf("first entry", tableOf(members), ...members.map(add))).toEqual(members);
});

it("trueMembers() corrects a table without a log by its voters and its removed members", () => {
  const table = tableOf([voter(1), learner(2), learner(3), voter(4), voter(5, "u1")], {
    voters: [1n, 2n],
    removed: new Set([4n]),
  });
  expect(membersOf("table", table)).toEqual([voter(1), voter(2), learner(3)]);
});

it("trueMembers() finds the learner that `member update` has marked as a voter in the table", () => {
  const table = tableOf([voter(1), voter(2)], { voters: [1n], learners: [2n] });
  expect(membersOf("table", table)).toEqual([voter(1), learner(2)]);
});

it("trueMembers() keeps the members that a restore has added to the stored voters", () => {
  const members = [voter(1), voter(2), voter(3)];
  expect(membersOf("table", tableOf(members, { voters: [1n] }))).toEqual(members);
});

it("trueMembers() corrects the records of a raft snapshot by its voters and learners", () => {
  const table = tableOf([learner(1), voter(2), voter(3)]);
  const data = encodeV2Store({ ...emptyV2Content(), members: table.members });
  const metadata = { index: 9, term: 1, confState: ConfState.create({ voters: [1n], learners: [2n] }) };
  expect(membersOf({ data, metadata }, table)).toEqual([voter(1), learner(2)]);
});

/** A log that has the entries 1 to `lastIndex`, and begins with these. */
const logOf = (lastIndex: number, ...first: Partial<Entry>[]): KnownLog => ({
  memberId: 1n,
  entries: first.map((entry, i) => Entry.create({ ...entry, term: 1, index: i + 1 })),
  isUnbroken: (_, last) => last <= lastIndex,
});
const snapshotOf = (index: number, members: Member[]) => ({
  data: encodeV2Store({ ...emptyV2Content(), members: tableOf(members).members }),
  metadata: { index, term: 1, confState: ConfState.create({ voters: members.map(({ id }) => id) }) },
});
const newest = (evidence: Partial<MemberEvidence>) => [
  ...newestMembers({ log: undefined, snapshot: undefined, table: undefined, ...evidence }).members.values(),
];
const started = (member: Member): Member => ({ ...member, name: "n", clientUrls: ["c"] });

it("newestMembers() takes the database if the log ends before it, and otherwise the log", () => {
  const three = [voter(1), voter(2), voter(3)];
  const table = tableOf([voter(1)], { removed: new Set([2n, 3n]), voters: [1n] });
  expect(newest({ log: logOf(50, ...three.map(add)), table })).toEqual([voter(1)]);
  expect(newest({ log: logOf(100, add(voter(1)), update(voter(1, "new"))), table })).toEqual([voter(1, "new")]);
});

it("newestMembers() takes the newer of the database and the raft snapshot if the log is lost", () => {
  const table = tableOf([voter(1), voter(2), learner(3)], { voters: [1n, 2n] });
  expect(newest({ snapshot: snapshotOf(99, [voter(1)]), table })).toEqual([voter(1), voter(2), learner(3)]);
  expect(newest({ snapshot: snapshotOf(101, [voter(1)]), table })).toEqual([voter(1)]);
});

it("newestMembers() corrects a newer database whose rows etcd has not maintained", () => {
  const snapshot = snapshotOf(9, [started(voter(1, "new"))]);
  const withoutUpdates = tableOf([voter(1), learner(2), voter(8)], { voters: [1n, 2n] });
  expect(newest({ snapshot, table: withoutUpdates })).toEqual([started(voter(1, "new")), voter(2)]);
  expect(newest({ snapshot, table: tableOf([started(voter(1, "newer"))]) })).toEqual([started(voter(1, "newer"))]);
  expect(newest({ snapshot, table: tableOf([voter(1), voter(8, "new")]) })).toEqual([started(voter(1, "new"))]);
});

it("newestMembers() ignores the database of another cluster, whatever its index", () => {
  expect(newest({ log: logOf(5, add(voter(1))), table: tableOf([voter(7)]) })).toEqual([voter(1)]);
});
