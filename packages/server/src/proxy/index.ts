/**
 * Proxies between clients and a cluster. `etcd gateway` forwards TCP connections; `etcd grpc-proxy` is in `grpc/`.
 * Neither uses a module that holds a member's state.
 */
export { runGateway, systemGatewayNames } from "./gateway.ts";
export { discoverMembers } from "./srv-discovery.ts";
export { type ProxyDeps, StartError, runStartCommand } from "./subcommand.ts";
