/**
 * Transport between members, compatible with etcd's rafthttp. It never blocks on the network: messages that cannot be
 * sent are dropped and reported to raft. It never sends a healthy peer a response that would make it exit. Out of
 * scope: interpreting messages (raft), the database of a snapshot (etcdserver and storage), and ports and TLS
 * termination (rpc).
 */
export type { PeerTls } from "./http-client.ts";
export { PeerClient } from "./peer-client.ts";
export { whileStarting } from "./peer-handler.ts";
export { HttpTransport } from "./transport.ts";
export { transportMetrics } from "./metrics.ts";
