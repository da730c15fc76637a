/** Applies a committed configuration change to raft, to the members, and to the connections with them. */
import { EtcdError } from "@etcd-ts/client/wire";
import { assert } from "../../lib/assert.ts";
import { EMPTY_BYTES, hexId } from "../../lib/bytes.ts";
import { type Cluster, decodeConfChangeContext } from "../../membership/index.ts";
import { type ConfChange, ConfChangeType, type ConfState } from "../../pb/raftpb.ts";
import { ConfChangeError, type RawNode } from "../../raft/index.ts";
import { type BackendTxn, writeConfStateJson } from "../../storage/index.ts";
import type { Transport } from "../transport.ts";
import { confStateToJson } from "./conf-state.ts";

export interface ConfChangeDeps {
  readonly cluster: Cluster;
  readonly node: Pick<RawNode, "applyConfChange">;
  readonly transport: Pick<Transport, "addPeer" | "removePeer" | "updatePeer">;
}

/** Without `tx`, changes only memory. `error` is the reason for which all members refuse the change. */
export function applyConfChange(
  deps: ConfChangeDeps,
  tx: BackendTxn | undefined,
  change: ConfChange,
  learnersMax: number,
): { readonly confState: ConfState; readonly error: EtcdError | undefined } {
  let confState: ConfState;
  let error: EtcdError | undefined;
  try {
    deps.cluster.validateConfChange(change, learnersMax);
    confState = deps.node.applyConfChange(change);
  } catch (thrown) {
    // Raft refuses to remove its last voter. (etcd crashes here, and again at each start.)
    const refusal = thrown instanceof ConfChangeError ? new EtcdError("MemberNotEnoughStarted") : thrown;
    if (!(refusal instanceof EtcdError)) throw refusal;
    error = refusal;
    // Raft must still be notified, or it would accept no further configuration change.
    confState = deps.node.applyConfChange({ ...change, nodeId: 0n });
  }
  if (tx) writeConfStateJson(tx, confStateToJson(confState));
  if (!error) changeMembers(deps, tx, change);
  return { confState, error };
}

function changeMembers({ cluster, transport }: ConfChangeDeps, tx: BackendTxn | undefined, change: ConfChange): void {
  const isSelf = change.nodeId === cluster.localId;
  switch (change.type) {
    case ConfChangeType.ConfChangeAddNode:
    case ConfChangeType.ConfChangeAddLearnerNode: {
      const { member, isPromote } = decodeConfChangeContext(change.context ?? EMPTY_BYTES);
      assert(member.id === change.nodeId, () => `conf change ID ${hexId(change.nodeId)} != ${hexId(member.id)}`);
      if (isPromote) {
        cluster.promoteMember(tx, member.id);
      } else {
        cluster.addMember(tx, member);
        if (!isSelf) transport.addPeer(member.id, member.peerUrls);
      }
      break;
    }
    case ConfChangeType.ConfChangeRemoveNode:
      cluster.removeMember(tx, change.nodeId);
      if (!isSelf) transport.removePeer(change.nodeId);
      break;
    case ConfChangeType.ConfChangeUpdateNode: {
      const { member } = decodeConfChangeContext(change.context ?? EMPTY_BYTES);
      const isLearner = cluster.member(change.nodeId)?.isLearner ?? false;
      cluster.updateRaftAttributes(tx, change.nodeId, { peerUrls: member.peerUrls, isLearner });
      if (!isSelf) transport.updatePeer(change.nodeId, member.peerUrls);
      break;
    }
  }
}
