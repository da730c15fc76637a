/**
 * wal: the write-ahead log in etcd's format, which makes acknowledged writes durable. Guarantees that everything for
 * which `save` has resolved can be read after any crash, that a torn write at the end is repaired and logged, and that
 * any other damage is reported and refused. Does not interpret entries, and does not decide when segments can be
 * deleted.
 */
export {
  createWal,
  type OpenedWal,
  openWal,
  readWal,
  recordedSnapshots,
  validSnapshots,
  type WalStart,
  walExists,
} from "./open.ts";
export { type Wal, type WalContent, WalError, type WalObserver, type WalOptions, type WalSnapshot } from "./types.ts";
