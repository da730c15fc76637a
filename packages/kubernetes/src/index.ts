/**
 * All that the tools know of Kubernetes. Reads the values that it stores in etcd: objects in protobuf, JSON or CBOR, and
 * encrypted ones. Objects have the fields of the Kubernetes API, as `kubectl get -o yaml` prints them. `rescue/` decides
 * what to bring back, from which moment and in which order. Contains large tables, so import this module dynamically.
 */
export type { Encryption } from "./encryption.ts";
export { readEncryptionConfig } from "./encryption-config.ts";
export { DEFAULT_PREFIX, isApiServerValue, isKubernetes, isKubernetesValue, keyOf, prefixesOf } from "./keys.ts";
export { parseObjectName } from "./kinds.ts";
export { type ReadOptions, readKubernetes } from "./object.ts";
export { openValueReader, type ValueReader } from "./reader.ts";
export { Cluster, findPrefixOf, type KeyReader, type ListedKey } from "./rescue/cluster.ts";
export {
  findMoment,
  type History,
  inScopeOf,
  NoMomentError,
  notFoundError,
  scopeOf,
  type Target,
} from "./rescue/moment.ts";
export type { Edit } from "./rescue/outcome.ts";
export { type Arrangement, type KeyChange, review, type ReviewOptions } from "./rescue/review.ts";
export { findTarget, select } from "./rescue/select.ts";
export { isSecret, readWithoutSecrets } from "./secrets.ts";
export { jsonText, parseJson } from "./values.ts";
