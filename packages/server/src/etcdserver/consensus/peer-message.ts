/**
 * Validates messages from the peer port before raft handles them.
 *
 * Raft trusts its peers: a message that contradicts the log violates an invariant and crashes the member. An entry that
 * cannot be applied crashes every member, and does so again at each restart. But any client that reaches the port can
 * send messages, so this module refuses whatever a correct member of etcd 3.4 to 3.7 would never send. It cannot detect
 * forged messages that a correct member might have sent; only TLS with client certificates prevents these.
 */
import { EMPTY_BYTES, hexId } from "../../lib/bytes.ts";
import { ETCD_VERSION } from "../../lib/version.ts";
import {
  compareVersions,
  decodeConfChangeContext,
  decodeV2Store,
  parseVersion,
  toClusterVersion,
  type Version,
} from "../../membership/index.ts";
import { checkDeleteRangeRequest, checkPutRequest, checkTxnRequest } from "../../mvcc/index.ts";
import { InternalRaftRequest, type Request } from "../../pb/etcdserverpb.ts";
import {
  ConfChange,
  ConfChangeType,
  ConfChangeTypeInfo,
  type Entry,
  EntryType,
  type Message,
  MessageType,
} from "../../pb/raftpb.ts";
import { isLocalMessage, isLocalThread, messageTypeName, NONE, type NodeId, type RawNode } from "../../raft/index.ts";
import { requestKind } from "../apply/request-text.ts";
import { asV2Request, v2ChangeOf } from "../apply/v2-request.ts";
import { FORWARDED_OPERATIONS_MAX, LOG_INDEX_MAX, MESSAGE_CONTEXT_BYTES_MAX, TERMS_AHEAD_MAX } from "../limits.ts";
import type { PeerChannel } from "../transport.ts";

/** Message that no correct member would send. Its connection should be closed. */
export class PeerMessageError extends Error {
  override readonly name = "PeerMessageError";
}

/** Followers forward these types with `from` unchanged, so `from` may be the receiver's own ID. */
const FORWARDED: ReadonlySet<MessageType> = new Set([
  MessageType.MsgProp,
  MessageType.MsgReadIndex,
  MessageType.MsgTransferLeader,
]);

/** Types forwarded without a term. All other types need one: raft treats a message with term 0 as local. */
const WITHOUT_TERM: ReadonlySet<MessageType> = new Set([MessageType.MsgProp, MessageType.MsgReadIndex]);

function isMemberId(id: NodeId): boolean {
  return id !== NONE && !isLocalThread(id);
}

function isSentByMembers(type: MessageType): boolean {
  return type > MessageType.MsgHup && type < MessageType.MsgForgetLeader && !isLocalMessage(type);
}

/** Throws {@link PeerMessageError} if the message itself is invalid. */
export function checkPeerMessage(message: Message, memberId: NodeId, channel: PeerChannel): void {
  const { type, from, term, entries } = message;
  const name = messageTypeName(type);
  if (!isSentByMembers(type)) throw new PeerMessageError(`members do not send ${name}`);
  if ((type === MessageType.MsgSnap) !== (channel === "snapshot")) {
    throw new PeerMessageError(`${name} arrived on the wrong channel`);
  }
  if (!isMemberId(from) || (from === memberId && !FORWARDED.has(type))) {
    throw new PeerMessageError(`${name} has the invalid sender ${hexId(from)}`);
  }
  if ((term === 0) !== WITHOUT_TERM.has(type)) throw new PeerMessageError(`${name} has the invalid term ${term}`);
  checkContext(name, message.context);
  switch (type) {
    case MessageType.MsgApp:
      checkAppend(message);
      if (channel === "post")
        for (const { type: kind, data } of entries) if (kind === EntryType.EntryNormal && data) checkDecodes(data);
      break;
    case MessageType.MsgProp:
      if (entries.length === 0) throw new PeerMessageError("MsgProp has no entries");
      for (const entry of entries) checkProposal(entry);
      break;
    case MessageType.MsgReadIndex:
    case MessageType.MsgReadIndexResp:
      if (entries.length !== 1 || !entries[0]?.data?.length) throw new PeerMessageError(`${name} has no request ID`);
      checkContext(name, entries[0].data);
      break;
    case MessageType.MsgSnap:
      checkSnapshot(message);
      break;
  }
}

function checkContext(name: string, context: Uint8Array | undefined): void {
  if (context && context.length > MESSAGE_CONTEXT_BYTES_MAX) {
    throw new PeerMessageError(`${name} has an oversized context of ${context.length} bytes`);
  }
}

/**
 * Throws {@link PeerMessageError} if the message contradicts the current log; must be called right before it is
 * stepped. A correct member sends such a message only if the receiver has lost acknowledged entries.
 */
export function checkAgainstLog(message: Message, node: Pick<RawNode, "term" | "lastIndex">): void {
  const { type, term, commit, index } = message;
  if (term > node.term + TERMS_AHEAD_MAX)
    throw new PeerMessageError(`term ${term} is far beyond the local term ${node.term}`);
  if (type === MessageType.MsgHeartbeat && commit > node.lastIndex) {
    throw new PeerMessageError(
      `tocommit(${commit}) is out of range [lastIndex(${node.lastIndex})]. Was the raft log corrupted, truncated, or lost?`,
    );
  }
  if (type === MessageType.MsgAppResp && term === node.term && index > node.lastIndex) {
    throw new PeerMessageError(`acknowledged index ${index} is out of range [lastIndex(${node.lastIndex})]`);
  }
}

/** Checks that entries are consecutive, their terms never decrease, and none is newer than the leader's term. */
function checkAppend({ term, logTerm, index: previous, entries }: Message): void {
  let index = previous;
  let termMin = Math.max(1, logTerm);
  for (const entry of entries) {
    index++;
    if (entry.index !== index) throw new PeerMessageError(`MsgApp has entry ${entry.index}, expected ${index}`);
    if (entry.term < termMin || entry.term > term) {
      throw new PeerMessageError(`MsgApp has an entry of term ${entry.term}, expected ${termMin} to ${term}`);
    }
    termMin = entry.term;
    if (entry.type !== EntryType.EntryNormal) checkConfChange(entry);
  }
}

function checkSnapshot({ term: leaderTerm, snapshot }: Message): void {
  if (!snapshot) throw new PeerMessageError("MsgSnap has no snapshot");
  const { data, metadata } = snapshot;
  const { index, term, confState } = metadata;
  if (index === 0 || index > LOG_INDEX_MAX || term === 0 || term > leaderTerm) {
    throw new PeerMessageError(`snapshot has an invalid index (${index}) or term (${term})`);
  }
  const { voters, learners, votersOutgoing, learnersNext, autoLeave } = confState;
  const ids = [...voters, ...learners];
  // etcd never creates joint configurations.
  const isJoint = votersOutgoing.length > 0 || learnersNext.length > 0 || autoLeave;
  if (isJoint || voters.length === 0 || new Set(ids).size < ids.length || !ids.every(isMemberId)) {
    throw new PeerMessageError("snapshot has an invalid configuration");
  }
  const version = data?.length ? decodeOrRefuse("snapshot", () => decodeV2Store(data)).version : undefined;
  if (version !== undefined) checkVersionText(version);
}

function checkConfChange(entry: Entry): void {
  // etcd never proposes ConfChangeV2.
  if (entry.type !== EntryType.EntryConfChange) throw new PeerMessageError(`unsupported entry type ${entry.type}`);
  const { type, nodeId, context } = decodeOrRefuse("conf change", () => ConfChange.decode(entry.data ?? EMPTY_BYTES));
  if (!(type in ConfChangeTypeInfo.nameOf)) throw new PeerMessageError(`unknown conf change type ${type}`);
  // Clients can name any ID in a removal or an update; apply refuses those that are not members.
  if (type === ConfChangeType.ConfChangeRemoveNode) return;
  if (type !== ConfChangeType.ConfChangeUpdateNode && !isMemberId(nodeId)) {
    throw new PeerMessageError(`conf change of type ${type} has the invalid member ID ${hexId(nodeId)}`);
  }
  const { member } = decodeOrRefuse("conf change", () => decodeConfChangeContext(context ?? EMPTY_BYTES));
  if (member.id !== nodeId)
    throw new PeerMessageError(`conf change for ${hexId(nodeId)} contains member ${hexId(member.id)}`);
}

/**
 * Checks a forwarded proposal: every member must be able to apply what a leader adds to the log. Other proposals have
 * passed this server's API, and the entries of a MsgApp were checked by its leader.
 */
function checkProposal(entry: Entry): void {
  if (entry.type !== EntryType.EntryNormal) {
    checkConfChange(entry);
    return;
  }
  const { data } = entry;
  if (!data?.length) throw new PeerMessageError("empty proposal");
  decodeOrRefuse("proposal", () => {
    const v2 = asV2Request(data);
    if (v2) checkV2Request(v2);
    else checkRequest(InternalRaftRequest.decode(data));
  });
}

/** Checks an entry from a leader. It may come from an old release with fewer checks, so it only has to decode. */
function checkDecodes(data: Uint8Array): void {
  if (data.length > 0) decodeOrRefuse("entry", () => asV2Request(data) ?? InternalRaftRequest.decode(data));
}

function checkV2Request(request: Request): void {
  const change = v2ChangeOf(request);
  if (change?.kind === "version") checkClusterVersion(change.version);
}

/** Checks all operations of a request: a valid request has only one, but if there are several, apply picks one. */
function checkRequest(request: InternalRaftRequest): void {
  const { v2, put, deleteRange, txn, clusterVersionSet, downgradeInfoSet } = request;
  if (v2) checkV2Request(v2);
  if (put) checkPutRequest(put);
  if (deleteRange) checkDeleteRangeRequest(deleteRange);
  if (txn) checkTxnRequest(txn, FORWARDED_OPERATIONS_MAX);
  if (clusterVersionSet) checkClusterVersion(clusterVersionSet.ver);
  if (downgradeInfoSet?.enabled) checkVersionText(downgradeInfoSet.ver);
  if (requestKind(request) === "unknown" && !request.authStatus) throw new PeerMessageError("unknown operation");
}

function checkVersionText(text: string): Version {
  const version = parseVersion(text);
  if (!version) throw new PeerMessageError(`${JSON.stringify(text)} is not a version`);
  return version;
}

/**
 * Refuses a forwarded cluster version above 3.5, because it would stop every member that does not support it. Only the
 * leader itself proposes such a version, after it has asked all members.
 */
function checkClusterVersion(text: string): void {
  if (compareVersions(checkVersionText(text), toClusterVersion(checkVersionText(ETCD_VERSION))) > 0) {
    throw new PeerMessageError(`cluster version ${text} is higher than this member supports`);
  }
}

/** Converts any exception of a decoder to a refusal. */
function decodeOrRefuse<T>(what: string, decode: () => T): T {
  try {
    return decode();
  } catch (error) {
    throw new PeerMessageError(`${what}: ${error instanceof Error ? error.message : error}`, { cause: error });
  }
}
