/**
 * All that the tools know of Kubernetes. Reads the values that it stores in etcd: objects in protobuf, JSON or CBOR, and
 * encrypted ones. Objects have the fields of the Kubernetes API, as `kubectl get -o yaml` prints them. `rescue/` decides
 * what to bring back, from which revision and in which order, and `accidents/` what was deleted together.
 * Contains large tables, so import this module dynamically.
 */
export { findAccidents } from "./accidents/accidents.ts";
export { type DeletedObject, GAP_REVISIONS, type Lookups } from "./accidents/causes.ts";
export type { ObjectFacts } from "./accidents/facts.ts";
export { ObjectReader } from "./accidents/object-reader.ts";
export type { Encryption } from "./encryption.ts";
export { auditEncryption } from "./encryption-audit.ts";
export { readEncryptionConfig } from "./encryption-config.ts";
export {
  DEFAULT_PREFIX,
  isApiServerValue,
  isKubernetes,
  isKubernetesValue,
  keyOf,
  type Place,
  placeOf,
  placeText,
  prefixesOf,
} from "./keys.ts";
export { parseObjectName } from "./kinds.ts";
export { type ReadOptions, readKubernetes } from "./object.ts";
export { openValueReader, type ValueReader } from "./reader.ts";
export { Cluster, findPrefixOf, type KeyReader, type ListedKey, type PlacedKey } from "./rescue/cluster.ts";
export {
  findMoment,
  type History,
  inScopeOf,
  NoMomentError,
  notFoundError,
  scopeOf,
  type Target,
} from "./rescue/moment.ts";
export { RESTART_ADVICE } from "./rescue/collector.ts";
export { namedKeys } from "./rescue/named.ts";
export type { Edit, ReadSource } from "./rescue/outcome.ts";
export { notRestored } from "./rescue/restored.ts";
export { groupBy, listText, unmarked } from "./rescue/stored.ts";
export { servesAsWell } from "./rescue/substitute.ts";
export { type Judged, judge } from "./rescue/verdict.ts";
export { volumesAtRisk, volumeWarning } from "./rescue/volumes.ts";
export { type Arrangement, type KeyChange, review, type ReviewOptions } from "./rescue/review.ts";
export { findTarget, holdsOthers, type Selection, select, stillTerminating, withContents } from "./rescue/select.ts";
export { isSecret, readWithoutSecrets } from "./secrets.ts";
export { fieldAt, isObject, jsonText, type KubernetesJson, listAt, parseJson, textAt } from "./values.ts";
