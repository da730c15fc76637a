/**
 * api: the interface to clients. `v3/` contains the gRPC handlers, `gateway/` the JSON gateway, `http/` health, metrics
 * and version, `listeners.ts` the ports. All requests go to an EtcdServer; nothing here writes to a store or depends on
 * raft.
 */
export { type BoundListeners, bindListeners } from "./listeners.ts";
export type { RepairStatus } from "./http/repair-routes.ts";
