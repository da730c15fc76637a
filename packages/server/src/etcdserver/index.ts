/**
 * etcdserver: the core of a member. It accepts requests, gets them committed through raft, applies them and responds.
 * Guarantees: a write is durable on a quorum and applied here before it is acknowledged; a linearizable read sees every
 * write acknowledged before it began; apply is a deterministic function of the log; and replay after a restart applies
 * nothing twice.
 *
 * Storage (mvcc, lease, storage), consensus (raft) and communication (transport, api) are separate modules.
 */

export type { EncodedAnswer, RequestContext, SnapshotStream } from "./api-types.ts";
export { type Bootstrapped, bootstrap } from "./bootstrap/bootstrap.ts";
export { checkInitially, type PeerHash } from "./jobs/corruption.ts";
export { PEER_URLS_CHARS_MAX } from "./limits.ts";
export { raftSettings } from "./consensus/local-raft.ts";
export { MemberDisk } from "./consensus/member-disk.ts";
export { checkPeerMessage, PeerMessageError } from "./consensus/peer-message.ts";
export { type ResolveHost, resolveHost } from "./bootstrap/peer-urls.ts";
export { decodeAnswer } from "./services/reads.ts";
export { ReceivedDatabases } from "./snapshots/received-databases.ts";
export { Server, type Server as EtcdServer } from "./server.ts";
export { MemberRemovedError } from "./member-removed.ts";
export type { PeerVersion, Transport, TransportSink } from "./transport.ts";
export { serverGauges, serverMetrics } from "./metrics.ts";
export { RepairNeededError } from "./repair/damage.ts";
export { type CheckedDatabase, checkDatabase } from "./repair/repair.ts";
export { mapBytesFor } from "./apply/quota.ts";
export { familiesDuringRepair, repairMetrics } from "./repair/metrics.ts";
export { Audit, isDenial, LOGGED_AT_APPLY } from "./audit/audit.ts";
export { electionKeys, type Keys, txnItems } from "./audit/fields.ts";
export { AutoDefrag } from "./defrag/auto-defrag.ts";
export { PROBE } from "./defrag/probe.ts";
export { parseTurn, turnText } from "./defrag/turn.ts";
export { isShort } from "./disk-room.ts";
