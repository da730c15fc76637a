// Loaded on demand, like `full-client.ts`.
export { ClusterChoice, OtherClusterError } from "@etcd-ts/client/internal";
