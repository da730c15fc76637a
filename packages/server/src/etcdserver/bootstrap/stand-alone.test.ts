import { expect, it } from "vitest";
import { silentLogger } from "../../lib/log.ts";
import { ConfChange, ConfChangeType, Entry, EntryType } from "../../pb/raftpb.ts";
import { emptyConfState } from "../../raft/index.ts";
import type { Wal } from "../../storage/index.ts";
import { type StandAloneDeps, standAlone } from "./stand-alone.ts";

it("standAlone() keeps the entries after the commit index up to its own removal, and removes the snapshot's voters and learners", async () => {
  const confState = { ...emptyConfState(), voters: [1n, 2n], learners: [3n] };
  const ownRemoval = ConfChange.encode({ type: ConfChangeType.ConfChangeRemoveNode, nodeId: 1n });
  const { entries, hardState } = await standAlone(
    { logger: silentLogger } as StandAloneDeps,
    { save: async () => {} } as unknown as Wal,
    {
      hardState: { term: 2, vote: 0n, commit: 5 },
      entries: [
        ...[6, 7].map((index) => Entry.create({ term: 2, index })),
        Entry.create({ term: 2, index: 8, type: EntryType.EntryConfChange, data: ownRemoval }),
      ],
      snapshot: { data: undefined, metadata: { index: 5, term: 2, confState } },
      nodeId: 1n,
      clusterId: 9n,
      consistentIndex: 5,
    },
  );
  expect(entries.map(({ index }) => index)).toEqual([6, 7, 8, 9]);
  const { ConfChangeRemoveNode: type } = ConfChangeType;
  expect(entries.slice(2).map(({ data }) => ConfChange.decode(data as Uint8Array))).toMatchObject([
    { type, nodeId: 2n },
    { type, nodeId: 3n },
  ]);
  expect(hardState.commit).toBe(9);
});
