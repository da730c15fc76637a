import { describe, expect, it } from "vitest";
import { hexId, utf8Bytes } from "../../lib/bytes.ts";
import { encodeConfChangeContext, type Member } from "../../membership/index.ts";
import { InternalRaftRequest, Request } from "../../pb/etcdserverpb.ts";
import { ConfChange, ConfChangeType, type Entry, EntryType, Message, MessageType } from "../../pb/raftpb.ts";
import { LOCAL_APPEND_THREAD } from "../../raft/index.ts";
import { attributesPath } from "../apply/v2-request.ts";
import { checkAgainstLog, checkPeerMessage, PeerMessageError } from "./peer-message.ts";
import type { PeerChannel } from "../transport.ts";

type Init = Parameters<typeof Message.create>[0];

const US = 1n;
const check = (init: Init, channel: PeerChannel = "post") =>
  checkPeerMessage(Message.create({ from: 2n, to: US, term: 5, ...init }), US, channel);

const entry = (index: number, term: number, more: Partial<Entry> = {}): Entry => ({
  index,
  term,
  type: EntryType.EntryNormal,
  data: undefined,
  ...more,
});
const member: Member = { id: 3n, name: "", peerUrls: ["http://127.0.0.1:1"], clientUrls: [], isLearner: false };
const addMember = { type: ConfChangeType.ConfChangeAddNode, nodeId: 3n, id: 9n };
const context = encodeConfChangeContext({ member, isPromote: false });
const confChange = (change: Partial<ConfChange>) =>
  entry(0, 0, { type: EntryType.EntryConfChange, data: ConfChange.encode({ ...addMember, context, ...change }) });
const request = (init: Parameters<typeof InternalRaftRequest.encode>[0]) =>
  entry(0, 0, { data: InternalRaftRequest.encode(init) });
const v2Request = (path: string, val: string) =>
  entry(0, 0, { data: Request.encode({ id: 7n, method: "PUT", path, val }) });
const propose = (...entries: Entry[]): Init => ({ type: MessageType.MsgProp, term: 0, entries });
const snapshot = (metadata: object, data?: Uint8Array): Init => {
  const confState = { voters: [1n, 2n] };
  return { type: MessageType.MsgSnap, snapshot: { data, metadata: { index: 9, term: 4, confState, ...metadata } } };
};

const key = utf8Bytes("k");
const id = Buffer.alloc(8, 1);

describe("checkPeerMessage()", () => {
  it.each<[string, Init]>([
    ["an append", { type: MessageType.MsgApp, index: 6, logTerm: 3, entries: [entry(7, 3), entry(8, 5)], commit: 99 }],
    [
      "the first append of a log",
      { type: MessageType.MsgApp, entries: [entry(1, 1, { ...confChange({}), index: 1, term: 1 })] },
    ],
    ["a heartbeat with the ID of a read", { type: MessageType.MsgHeartbeat, commit: 3, context: id }],
    [
      "a vote for a leadership transfer",
      { type: MessageType.MsgVote, index: 6, logTerm: 3, context: utf8Bytes("CampaignTransfer") },
    ],
    ["a rejection", { type: MessageType.MsgAppResp, reject: true, index: 9, rejectHint: 4, logTerm: 2 }],
    ["a forwarded put", propose(request({ header: { id: 8n }, put: { key } }))],
    ["a put that returns to its sender", { ...propose(request({ put: { key } })), from: US }],
    [
      "a read that returns to its sender",
      { type: MessageType.MsgReadIndex, from: US, term: 0, entries: [entry(0, 0, { data: id })] },
    ],
    ["a new member", propose(confChange({}))],
    ["a removal", propose(confChange({ type: ConfChangeType.ConfChangeRemoveNode, context: undefined }))],
    ["published attributes", propose(v2Request(attributesPath(hexId(3n)), '{"name":"a"}'))],
    ["a cluster version", propose(v2Request("/0/version", "3.5.0"))],
  ])("accepts %s", (_what, init) => {
    expect(() => check(init)).not.toThrow();
  });

  it.each<[string, Init]>([
    ["an unknown type", { type: 24 }],
    ["a negative type", { type: -1 }],
    ["a message of its local clock", { type: MessageType.MsgHup }],
    ["a message of its local storage thread", { type: MessageType.MsgStorageAppendResp }],
    ["a sender without an ID", { type: MessageType.MsgHeartbeat, from: 0n }],
    ["itself as the sender", { type: MessageType.MsgHeartbeat, from: US }],
    ["its local storage thread as the sender", { type: MessageType.MsgAppResp, from: LOCAL_APPEND_THREAD }],
    ["an append without a term", { type: MessageType.MsgApp, term: 0 }],
    ["a vote without a term", { type: MessageType.MsgVote, term: 0 }],
    ["a proposal with a term", { ...propose(request({ put: { key } })), term: 5 }],
    ["a snapshot without its database", snapshot({})],
    ["a huge context", { type: MessageType.MsgHeartbeatResp, context: Buffer.alloc(65) }],
    ["a read without an ID", { type: MessageType.MsgReadIndex, term: 0 }],
    [
      "a read with a huge ID",
      { type: MessageType.MsgReadIndex, term: 0, entries: [entry(0, 0, { data: Buffer.alloc(65) })] },
    ],
    ["entries with a gap", { type: MessageType.MsgApp, index: 6, logTerm: 3, entries: [entry(8, 5)] }],
    [
      "entries whose indexes do not increase",
      { type: MessageType.MsgApp, index: 6, logTerm: 3, entries: [entry(7, 3), entry(7, 3)] },
    ],
    [
      "entries whose terms decrease",
      { type: MessageType.MsgApp, index: 6, logTerm: 3, entries: [entry(7, 4), entry(8, 3)] },
    ],
    ["an entry of a later term", { type: MessageType.MsgApp, index: 6, logTerm: 3, entries: [entry(7, 6)] }],
    ["a ConfChangeV2 entry", { type: MessageType.MsgApp, entries: [entry(1, 1, { type: 2 })] }],
    ["an append with a malformed change", { type: MessageType.MsgApp, entries: [entry(1, 1, { type: 1, data: key })] }],
    ["a malformed entry", { type: MessageType.MsgApp, entries: [entry(1, 1, { data: utf8Bytes("garbage") })] }],
    ["a message without a proposal", propose()],
    ["an empty proposal", propose(entry(0, 0))],
    ["a malformed proposal", propose(entry(0, 0, { data: utf8Bytes("garbage") }))],
    ["a proposal without a request", propose(request({ header: { id: 8n } }))],
    ["a put without a key", propose(request({ put: {} }))],
    ["a transaction with an empty operation", propose(request({ txn: { success: [{}] } }))],
    ["a second operation after a valid one", propose(request({ put: { key }, clusterVersionSet: { ver: "x" } }))],
    ["an invalid proposal after a valid one", propose(request({ put: { key } }), entry(0, 0, { type: 9 }))],
    ["a malformed cluster version", propose(v2Request("/0/version", "new"))],
    ["a cluster version above its own", propose(v2Request("/0/version", "9.0.0"))],
    ["attributes that are not an object", propose(v2Request(attributesPath(hexId(3n)), "1"))],
    ["an unknown type of change", propose(confChange({ type: 7 }))],
    ["a change without a member ID", propose(confChange({ nodeId: 0n }))],
    ["a change that names another member", propose(confChange({ nodeId: 4n }))],
    ["a change without the member's record", propose(confChange({ context: undefined }))],
  ])("refuses %s", (_what, init) => {
    expect(() => check(init)).toThrow(PeerMessageError);
  });

  it("accepts a snapshot with its database, and nothing else on that channel", () => {
    expect(() => check(snapshot({}), "snapshot")).not.toThrow();
    for (const metadata of [
      { index: 0 },
      { index: Number.MAX_SAFE_INTEGER },
      { term: 0 },
      { term: 6 },
      { confState: {} },
      { confState: { voters: [1n, 1n] } },
      { confState: { voters: [0n] } },
      { confState: { voters: [1n], learners: [1n] } },
      { confState: { voters: [1n], votersOutgoing: [2n] } },
    ]) {
      expect(() => check(snapshot(metadata), "snapshot"), JSON.stringify(Object.keys(metadata))).toThrow(
        PeerMessageError,
      );
    }
    expect(() => check(snapshot({}, utf8Bytes("{}")), "snapshot")).toThrow("v2 store");
    expect(() => check({ type: MessageType.MsgSnap }, "snapshot")).toThrow(PeerMessageError);
    expect(() => check({ type: MessageType.MsgHeartbeat }, "snapshot")).toThrow("wrong channel");
  });
});

describe("checkAgainstLog()", () => {
  const node = { term: 5, lastIndex: 8 };
  const against = (init: Init) => checkAgainstLog(Message.create({ from: 2n, to: US, term: 5, ...init }), node);

  it("accepts messages up to the end of the log", () => {
    against({ type: MessageType.MsgHeartbeat, commit: 8 });
    against({ type: MessageType.MsgAppResp, index: 8 });
    // A response from another term refers to another log.
    against({ type: MessageType.MsgAppResp, index: 9, term: 6 });
  });

  it("refuses messages beyond the end of the log, and impossible terms", () => {
    expect(() => against({ type: MessageType.MsgHeartbeat, commit: 9 })).toThrow("tocommit(9) is out of range");
    expect(() => against({ type: MessageType.MsgAppResp, index: 9 })).toThrow("out of range [lastIndex(8)]");
    expect(() => against({ type: MessageType.MsgVote, term: Number.MAX_SAFE_INTEGER })).toThrow("far beyond");
  });
});
