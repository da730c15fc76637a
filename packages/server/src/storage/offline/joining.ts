/**
 * A member that a running cluster has just added, written from a snapshot of that cluster. It looks like one that has
 * received a raft snapshot, so etcd ignores its `--initial-*` settings, and asks the leader for the entries after that.
 */
import { utf8Bytes } from "../../lib/bytes.ts";
import { ConfState } from "../../pb/raftpb.ts";
import { indexOfDatabase } from "../convert/member-dir.ts";
import type { Changes, Store } from "../convert/store.ts";
import { readMemberTable } from "../members/table.ts";
import { v2StoreOfFile } from "../members/without-v2-store.ts";
import { metaKeys } from "../schema/meta.ts";
import type { SnapStore } from "../snap/index.ts";
import type { createWal } from "../wal/index.ts";
import type { InitialCluster } from "./initial-cluster.ts";
import { appliedRows, memberRow } from "./member-state.ts";

/** The snapshot has the effects of the entry `index`. It and all later entries in the snapshot are of the term `term`. */
export interface Joining extends InitialCluster {
  readonly index: number;
  readonly term: number;
}

function confStateOf({ members }: Joining): ConfState {
  const idsOf = (areLearners: boolean): bigint[] =>
    members.filter(({ isLearner }) => isLearner === areLearners).map(({ id }) => id);
  return ConfState.create({ voters: idsOf(false), learners: idsOf(true) });
}

/** etcd 3.4 records its index only with some entries, and 3.5.1 to 3.5.19 leave their table of members outdated. */
export function changesToJoin(joining: Joining, snapshot: Store): Changes {
  const applied = appliedRows({ index: Math.max(joining.index, readMemberTable(snapshot).index), term: joining.term });
  const { voters, learners } = confStateOf(joining);
  const confState = utf8Bytes(`{"voters":[${voters}],"learners":[${learners}],"auto_leave":false}`);
  return {
    replaced: new Map([["members", joining.members.map(memberRow)]]),
    set: new Map([["meta", [...applied, [metaKeys.confState, confState]]]]),
  };
}

interface Written {
  readonly database: string;
  readonly wal: Awaited<ReturnType<typeof createWal>>;
  readonly snap: SnapStore;
}

export async function writeJoinedState(joining: Joining, { database, wal, snap }: Written): Promise<void> {
  const index = indexOfDatabase(database) ?? joining.index;
  const metadata = { confState: confStateOf(joining), index, term: joining.term };
  await snap.save({ data: v2StoreOfFile(database), metadata });
  await wal.saveSnapshot(metadata);
  await wal.save({ term: joining.term, vote: 0n, commit: index }, []);
}
