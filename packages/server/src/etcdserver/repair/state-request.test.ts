import { expect, test } from "vitest";
import { systemClock } from "../../lib/clock.ts";
import { silentLogger } from "../../lib/log.ts";
import { SeededRandom } from "../../lib/random.ts";
import { Entry, type HardState, Message, MessageType } from "../../pb/raftpb.ts";
import { emptyConfState, MemoryStorage, messageTypeName } from "../../raft/index.ts";
import { StateRequest } from "./state-request.ts";

const entries = (...indexes: number[]) => indexes.map((index) => Entry.create({ index, term: 2 }));
const snapshotAt = (index: number) => ({
  data: undefined,
  metadata: { index, term: 2, confState: { ...emptyConfState(), voters: [1n, 2n, 3n] } },
});

/** Member 1 has a snapshot at 3 and entries up to 5, and has voted for member 2 in term 2. */
function member() {
  const storage = new MemoryStorage();
  storage.applySnapshot(snapshotAt(3));
  storage.setHardState({ term: 2, vote: 2n, commit: 4 });
  storage.append(entries(4, 5));
  const time = { nowMs: 0 };
  const clock = Object.assign(Object.create(systemClock), { monotonicMs: () => time.nowMs });
  const events: string[] = [];
  const request = new StateRequest({
    env: { clock, config: { electionTicks: 10, tickMs: 100 } as never, logger: silentLogger },
    random: new SeededRandom(1),
    memberId: 1n,
    storage,
    disk: { save: async (state?: HardState) => void events.push(`saved term ${state?.term} vote ${state?.vote}`) },
    send: (messages) => {
      for (const { type, from, to, term, index, reject } of messages) {
        events.push(`${messageTypeName(type)} ${from}->${to} term ${term} index ${index}${reject ? " rejected" : ""}`);
      }
    },
    activeVoters: () => [2n, 3n],
  });
  const handle = (type: MessageType, fields: Partial<Message>) =>
    request.handle({ ...Message.create(), type, from: 2n, to: 1n, term: 2, ...fields });
  return { events, handle, time };
}

test("a member under repair keeps its vote, and votes only for a log as long as its real one", async () => {
  const { events, handle } = member();
  await handle(MessageType.MsgVote, { from: 3n, index: 9, logTerm: 2 });
  await handle(MessageType.MsgVote, { from: 3n, term: 3, index: 4, logTerm: 2 });
  await handle(MessageType.MsgVote, { from: 3n, term: 4, index: 5, logTerm: 2 });
  expect(events).toEqual([
    "MsgVoteResp 1->3 term 2 index 0 rejected",
    "saved term 3 vote 0",
    "MsgVoteResp 1->3 term 3 index 0 rejected",
    "saved term 4 vote 3",
    "MsgVoteResp 1->3 term 4 index 0",
  ]);
});

test("a member under repair acknowledges no entry after its own snapshot", async () => {
  const { events, handle } = member();
  await handle(MessageType.MsgApp, { index: 5, logTerm: 2, entries: entries(6) });
  expect(await handle(MessageType.MsgApp, { entries: entries(1, 2) })).toBeUndefined();
  const state = await handle(MessageType.MsgApp, { index: 2, entries: entries(3, 4, 5, 6) });
  expect(state).toEqual({ entries: entries(1, 2, 3) });
  expect(events.map((event) => event.replace("MsgAppResp 1->2 term 2 ", ""))).toEqual([
    "index 5 rejected",
    "index 2",
    "index 3",
  ]);
});

test("a member under repair takes no snapshot that is older than its own, or from an older term", async () => {
  const { handle } = member();
  expect(await handle(MessageType.MsgSnap, { snapshot: snapshotAt(2) })).toBeUndefined();
  expect(await handle(MessageType.MsgSnap, { snapshot: snapshotAt(4), term: 1 })).toBeUndefined();
  expect(await handle(MessageType.MsgSnap, { snapshot: snapshotAt(4) })).toEqual({ snapshot: snapshotAt(4) });
});

test("a leader that knows the member's log is asked to hand over, and its term is ended if it does not", async () => {
  const { events, handle, time } = member();
  await handle(MessageType.MsgHeartbeat, { commit: 0 });
  expect(events.splice(0)).toEqual(["MsgHeartbeatResp 1->2 term 2 index 0"]);
  await handle(MessageType.MsgHeartbeat, { commit: 5 });
  expect(events.splice(0).at(-1)).toBe("MsgTransferLeader 3->2 term 2 index 0");
  time.nowMs = 2_000;
  await handle(MessageType.MsgHeartbeat, { commit: 5 });
  expect(events.slice(1)).toEqual(["saved term 3 vote 0", "MsgHeartbeatResp 1->2 term 3 index 0"]);
});
