/// <reference lib="esnext.disposable" preserve="true" />
/**
 * The etcd client library. `connect()` returns a {@link Client}: typed reads and writes, transactions, watches, caches
 * and locks, and one property per service with etcd's own requests and responses.
 */
export { AuthClient } from "./auth.ts";
export { type BytesLike, type KeyRange, toText, type Value } from "./bytes.ts";
export { Cache } from "./cache.ts";
export type { Change, ChangeOptions } from "./changes.ts";
export { Client, connect, type Duplex, type MethodOf } from "./client.ts";
export { ClusterClient } from "./cluster.ts";
export { Election, Mutex, Session } from "./concurrency/index.ts";
export { Entry, type PendingEntry } from "./entry.ts";
export { ConflictError, ConnectionError, RpcError } from "./errors.ts";
export { type ConditionalOptions, Keyspace, type ReadOptions } from "./keyspace.ts";
export {
  type CompareOperator,
  compare,
  type DeleteOptions,
  deleteOp,
  type GetOptions,
  getOp,
  KvClient,
  type PutOptions,
  putOp,
  TxnBuilder,
  txnOp,
} from "./kv.ts";
export { LeaseClient } from "./lease.ts";
export { Listing } from "./listing.ts";
export { HeldLock, Lock, type LockOptions } from "./lock.ts";
export { MaintenanceClient } from "./maintenance.ts";
export type { CallOptions, ClientOptions, ConnectOptions, FailedAttempt, TlsOptions } from "./options.ts";
export { Transaction } from "./transaction.ts";
export { Watcher, type WatchInit, type WatchOptions, watchInit } from "./watch.ts";
export { Code, EtcdError, PermissionType, SortOrder, SortTarget } from "./wire/index.ts";
