/** Recognizes the raft snapshots and databases that a copy has kept from before a restore. Their indexes would count as lost writes. */
import type { Snapshot } from "../../../pb/raftpb.ts";
import type { OwnLog } from "../../remains/own-log.ts";
import { appliedOf, listsMember } from "../../remains/tree-facts.ts";
import type { DatabaseRemains } from "../../remains/types.ts";

export interface Leftovers {
  hasSnap(snapshot: Snapshot): boolean;
  hasDatabase(database: DatabaseRemains): boolean;
}

/** Finds none unless the member's database and its log agree on the member. */
export function leftoversBeside({ log, tree, doubt, otherSnapshots }: OwnLog): Leftovers {
  const { memberId } = log;
  const agree = tree !== undefined && listsMember(tree, memberId) === true;
  const isLeftover = ({ index, term }: Record<"index" | "term", number>, isListed: boolean | undefined): boolean => {
    if (!agree || log.snapshots.get(index) === term) return false;
    if (isListed === false) return true;
    // A restore with the same token keeps the IDs. A file beyond the log's end then goes with the unused segments.
    if (index > log.lastIndex) return doubt !== undefined || otherSnapshots?.get(index) === term;
    return term > 0 && index <= log.commit && (log.termOf(index) ?? term) !== term;
  };
  return {
    hasSnap({ metadata }) {
      const ids = [...metadata.confState.voters, ...metadata.confState.learners];
      return isLeftover(metadata, ids.length > 0 ? ids.some((id) => id === memberId) : undefined);
    },
    hasDatabase: ({ trees: [other] }) =>
      other !== undefined && isLeftover(appliedOf(other), listsMember(other, memberId)),
  };
}
