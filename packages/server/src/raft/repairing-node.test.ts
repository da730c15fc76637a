import { expect, test } from "vitest";
import { silentLogger } from "../lib/log.ts";
import { SeededRandom } from "../lib/testing/seeded-random.ts";
import { Entry, Message, MessageType } from "../pb/raftpb.ts";
import { emptyConfState, type LeaderState, MemoryStorage, messageTypeName, RepairingNode } from "./index.ts";

const { MsgApp, MsgAppResp, MsgHeartbeat, MsgProp, MsgReadIndex, MsgSnap, MsgTimeoutNow, MsgVote, MsgVoteResp } =
  MessageType;
const entries = (...indexes: number[]) => indexes.map((index) => Entry.create({ index, term: 2 }));
const snapshotAt = (index: number) => ({
  data: undefined,
  metadata: { index, term: 2, confState: { ...emptyConfState(), voters: [1n, 2n, 3n] } },
});

/** Node 1 has a snapshot at 3 and entries up to 5, and has voted for node 2 in term 2. */
function setUp(mayAsk = true, acceptsEntries = true) {
  const storage = new MemoryStorage();
  storage.applySnapshot(snapshotAt(3));
  storage.setHardState({ term: 2, vote: 2n, commit: 4 });
  storage.append(entries(4, 5));
  const states: LeaderState[] = [];
  const stranded: bigint[] = [];
  const node = new RepairingNode(
    {
      id: 1n,
      electionTicks: 10,
      heartbeatTicks: 1,
      storage,
      applied: 3,
      messageBytesMax: 1000,
      inflightMessagesMax: 10,
      logger: silentLogger,
      random: new SeededRandom(1),
    },
    {
      mayAsk: () => mayAsk,
      acceptsEntries: () => acceptsEntries,
      received: (state) => states.push(state),
      lacksEntriesFor: (id) => stranded.push(id),
    },
  );
  /** Runs an action, and returns the messages that it causes. */
  const after = (action: () => unknown): string[] => {
    action();
    const sent: Message[] = [];
    while (node.hasReady()) {
      const ready = node.ready();
      storage.append(ready.entries);
      sent.push(...ready.messages, ...ready.messagesAfterAppend);
      node.advance(ready);
    }
    return sent.map(
      ({ type, to, term, index, reject }) =>
        `${messageTypeName(type)} to ${to} term ${term} index ${index}${reject ? " rejected" : ""}`,
    );
  };
  const step = (type: MessageType, fields: Partial<Message>) =>
    after(() => node.step({ ...Message.create(), type, from: 2n, to: 1n, term: 3, ...fields }));
  const tick = () => after(() => node.tick());
  const lead = () => {
    after(() => node.campaign());
    step(MsgVoteResp, {});
  };
  return { node, storage, states, stranded, after, step, tick, lead };
}

test("a node under repair keeps its vote, and votes only for a log as long as its real one", () => {
  const { step } = setUp();
  expect([
    ...step(MsgVote, { from: 3n, term: 2, index: 9, logTerm: 2 }),
    ...step(MsgVote, { from: 3n, term: 3, index: 4, logTerm: 2 }),
    ...step(MsgVote, { from: 3n, term: 4, index: 5, logTerm: 2 }),
  ]).toEqual([
    "MsgVoteResp to 3 term 2 index 0 rejected",
    "MsgVoteResp to 3 term 3 index 0 rejected",
    "MsgVoteResp to 3 term 4 index 0",
  ]);
});

test("a node under repair collects the entries up to its own snapshot, and leaves its log alone", () => {
  const { node, states, step } = setUp();
  expect(step(MsgApp, { index: 5, logTerm: 2, entries: entries(6) })).toContain(
    "MsgAppResp to 2 term 3 index 5 rejected",
  );
  expect(step(MsgApp, { entries: entries(1, 2) })).toEqual(["MsgAppResp to 2 term 3 index 2"]);
  expect(step(MsgApp, { index: 2, entries: entries(3, 4, 5, 6) })).toEqual(["MsgAppResp to 2 term 3 index 3"]);
  expect([states, node.lastIndex]).toEqual([[{ entries: entries(1, 2, 3) }], 5]);
});

test("a node that needs a snapshot declines the leader's first entries, and counts for the quorum again", () => {
  const { states, step } = setUp(true, false);
  step(MsgApp, { index: 5, logTerm: 2 });
  expect(step(MsgApp, { entries: entries(1, 2, 3) })).toEqual(["MsgAppResp to 2 term 3 index 4"]);
  expect(step(MsgApp, { index: 5, logTerm: 2, entries: entries(6) })).toEqual(["MsgAppResp to 2 term 3 index 6"]);
  expect(states).toEqual([]);
});

test("a node under repair stores entries while a snapshot arrives, and takes none that is older than its own", () => {
  const { node, states, after, step } = setUp();
  step(MsgApp, { index: 5, logTerm: 2 });
  expect(after(() => node.transferBegan())).toEqual(["MsgAppResp to 2 term 3 index 4"]);
  expect(step(MsgApp, { index: 5, logTerm: 2, entries: entries(6) })).toEqual(["MsgAppResp to 2 term 3 index 6"]);
  for (const index of [2, 4]) step(MsgSnap, { snapshot: snapshotAt(index) });
  expect([states, node.lastIndex]).toEqual([[{ snapshot: snapshotAt(4) }], 6]);
});

test("a node that has no room for a snapshot is an ordinary follower", () => {
  const { step, tick } = setUp(false);
  expect(step(MsgApp, { index: 5, logTerm: 2, entries: entries(6) })).toEqual(["MsgAppResp to 2 term 3 index 6"]);
  expect(tick()).toEqual([]);
});

test("a leader that may know the node's log is made to start a term, ever more rarely while transfers fail", () => {
  const { node, after, step, tick } = setUp();
  const askedAt: number[] = [];
  for (let now = 0, term = 2; now < 300; now++) {
    step(MsgHeartbeat, { term });
    if (!tick().includes(`MsgTimeoutNow to 2 term ${term + 1} index 0`)) continue;
    askedAt.push(now);
    term += 2;
    step(MsgApp, { term, index: 5, logTerm: 2 });
    after(() => [node.transferBegan(), node.transferEnded(false)]);
  }
  expect(askedAt).toEqual([0, 40, 200]);
});

test("the pause after failed transfers ends with a new leader, but not with an earlier one", () => {
  const { node, after, step, tick } = setUp();
  const asks = (from: bigint, term: number) => {
    step(MsgApp, { from, term, index: 5, logTerm: 2 });
    const isAsked = tick().includes(`MsgTimeoutNow to ${from} term ${term + 1} index 0`);
    after(() => [node.transferBegan(), node.transferEnded(false)]);
    for (let i = 0; i < 10; i++) after(() => [step(MsgHeartbeat, { from, term }), node.tick()]);
    return isAsked;
  };
  expect([asks(2n, 2), asks(2n, 4), asks(3n, 6), asks(2n, 8)]).toEqual([true, false, true, false]);
});

test("a node that fails to store a snapshot which the leader must send answers no heartbeat for a while", () => {
  const { node, after, step } = setUp(false);
  expect(step(MsgHeartbeat, {})).toHaveLength(1);
  after(() => [node.transferBegan(), node.transferEnded(false)]);
  expect(step(MsgHeartbeat, {})).toEqual([]);
});

test("as the leader, the node serves no read, and hands over with its proposals once a voter has its log", () => {
  const { node, step, tick, lead } = setUp(false);
  lead();
  const request = { term: 0, entries: [Entry.create({ data: Uint8Array.of(1) })] };
  step(MsgProp, request);
  expect(tick().join()).not.toContain("MsgTimeoutNow");
  step(MsgAppResp, { index: 6 });
  expect([step(MsgReadIndex, request), node.lastIndex]).toEqual([[], 6]);
  expect(tick()).toContain("MsgTimeoutNow to 2 term 3 index 0");
  step(MsgHeartbeat, { term: 4 });
  expect(tick()).toEqual(["MsgProp to 2 term 0 index 0"]);
  expect(step(MsgTimeoutNow, { term: 4 })).toEqual([]);
});

test("as the leader, the node sends no snapshot, but earlier entries once it has them", () => {
  const { storage, stranded, step, lead } = setUp();
  lead();
  expect([step(MsgAppResp, { index: 5, reject: true, rejectHint: 1 }), stranded]).toEqual([[], [2n]]);
  storage.prepend({ index: 1, term: 2 }, entries(2, 3));
  expect(step(MessageType.MsgHeartbeatResp, {})).toEqual(["MsgApp to 2 term 3 index 3"]);
  expect(step(MsgAppResp, { index: 3, reject: true, rejectHint: 1 })).toEqual(["MsgApp to 2 term 3 index 1"]);
});
