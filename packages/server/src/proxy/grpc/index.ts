/** `etcd grpc-proxy`: a caching gRPC proxy. A client of the cluster; uses no module that holds a member's state. */
export { runGrpcProxy } from "./start.ts";
