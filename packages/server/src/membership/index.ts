/**
 * Cluster membership: the members and their IDs, the rules for membership changes, the cluster version, and etcd's JSON
 * records of them. Changes are validated against applied state only, so that all members reach the same result.
 * etcdserver proposes the changes, and transport communicates with peers.
 */
// Pure record types; they live in storage, because etcdutl needs them too.
export {
  type Attributes,
  attributesFromJson,
  attributesToJson,
  computeMemberId,
  decodeConfChangeContext,
  encodeConfChangeContext,
  type Member,
  membersFromJson,
  membersToJson,
  memberToJson,
  decodeV2Store,
  emptyV2Content,
  encodeV2Store,
} from "../storage/index.ts";
export {
  Cluster,
  type ClusterOptions,
  type DowngradeInfo,
  InvalidDowngradeError,
  storedMembers,
  storedV2Store,
  type VersionReport,
  wasEverMember,
} from "./cluster.ts";
export {
  allowedDowngradeVersion,
  compareVersions,
  formatVersion,
  highestClusterVersion,
  isValidVersionChange,
  MIN_CLUSTER_VERSION,
  parseVersion,
  releaseOf,
  shortVersion,
  toClusterVersion,
  type Version,
} from "./version.ts";
