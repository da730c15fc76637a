// Loaded on demand, like `full-client.ts`.
import { OtherClusterError } from "@etcd-ts/client/internal";

export { ClusterChoice } from "@etcd-ts/client/internal";

/** Returns whether a call was not sent because it could have reached the wrong cluster; also if that is a cause. */
export const isOtherCluster = (error: unknown): boolean =>
  error instanceof OtherClusterError || (error instanceof Error && isOtherCluster(error.cause));
