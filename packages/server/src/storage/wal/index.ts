/**
 * wal: the write-ahead log in etcd's format, which makes acknowledged writes durable. Once `save` resolves, its data
 * survives any crash. A torn write at the end is repaired and logged; any other damage raises an error. Does not
 * interpret entries, and does not decide when segments can be deleted.
 */
export {
  createWal,
  type OpenedWal,
  openWal,
  recordedSnapshots,
  validSnapshots,
  type WalStart,
  walExists,
} from "./open.ts";
export { type Wal, type WalContent, WalError, type WalObserver, type WalOptions, type WalSnapshot } from "./types.ts";
