/**
 * Proxies between clients and a cluster. `etcd gateway` forwards TCP connections; `etcd grpc-proxy` is in `grpc/`.
 * Neither uses a module that holds a member's state.
 */
export {
  type GatewayDeps,
  type GatewayNames,
  type GatewayOutcome,
  runGateway,
  systemGatewayNames,
} from "./gateway.ts";
export { discoverMembers, type SrvNames } from "./srv-discovery.ts";
export { type Printers, Refusal, runStartCommand } from "./subcommand.ts";
export { type Target, TcpProxy, type TcpProxyOptions } from "./tcp-proxy.ts";
