// Loaded on demand, like `full-client.ts`.
export { ClusterChoice } from "@etcd-ts/client/internal";
