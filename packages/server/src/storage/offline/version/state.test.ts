import { expect, it } from "vitest";
import { ConfChange, ConfChangeType, type Entry, EntryType } from "../../../pb/raftpb.ts";
import type { ClusterLog } from "../../members/log.ts";
import { V3_5 } from "../../members/version.ts";
import { type DatabaseState, memberStateOf } from "./state.ts";

function change(index: number, type: ConfChangeType, id: number, more = {}): Entry {
  const context = Buffer.from(JSON.stringify({ id, peerURLs: [`http://m${id}:2380`], ...more }));
  const data = ConfChange.encode({ id: 0n, type, nodeId: BigInt(id), context });
  return { index, term: 1, type: EntryType.EntryConfChange, data };
}

it("memberStateOf() sees the promotion that a running member has only in its WAL", () => {
  const entries = [
    change(1, ConfChangeType.ConfChangeAddNode, 1),
    change(2, ConfChangeType.ConfChangeAddLearnerNode, 2, { isLearner: true }),
    change(3, ConfChangeType.ConfChangeAddNode, 2, { isPromote: true }),
  ];
  const log = { memberId: 1n, entries, lastIndex: 3, hardState: { commit: 2 } } as unknown as ClusterLog;
  const table = {
    index: 2,
    members: new Map([[2n, { id: 2n, peerUrls: [], isLearner: true }]]),
    removed: new Set(),
    voters: [],
  };
  const database = { storageVersion: V3_5, table } as unknown as DatabaseState;
  expect(memberStateOf(database, log, true).membership.members.get(2n)?.isLearner).toBe(false);
});
