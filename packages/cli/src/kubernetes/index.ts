/**
 * Reads the values that Kubernetes stores in etcd: objects in protobuf, JSON or CBOR, and encrypted ones. Objects have the
 * fields of the Kubernetes API, as `kubectl get -o yaml` prints them. Contains large tables, so import this module
 * dynamically.
 */
export { type ReadOptions, readKubernetes } from "./object.ts";
