/** `etcd grpc-proxy`: a caching gRPC proxy. It is a client of the cluster and uses no module with member state. */
export { runGrpcProxy } from "./start.ts";
