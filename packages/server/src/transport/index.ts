/**
 * Transport between members, compatible with etcd's rafthttp. It never blocks on the network: messages that cannot be
 * sent are dropped and reported to raft. It never sends a healthy peer a response that would make it exit. Raft
 * interprets the messages, etcdserver and storage handle the database of a snapshot, and rpc the ports and TLS
 * termination.
 */
export type { PeerTls } from "./http-client.ts";
export { PeerClient } from "./peer-client.ts";
export { HttpTransport } from "./transport.ts";
export { transportMetrics } from "./metrics.ts";
