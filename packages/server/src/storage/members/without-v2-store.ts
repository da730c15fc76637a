/**
 * Members whose raft snapshots lack the v2 store. From 3.7 on, etcd takes its members from the database, and its
 * starting point from the log. Its successor writes no `.snap` files, and sends raft snapshots without data.
 */
import path from "node:path";
import { utf8Text } from "../../lib/bytes.ts";
import { ConfState, type Snapshot } from "../../pb/raftpb.ts";
import { kindOfFile, openStore } from "../convert/store.ts";
import { isAbove, versionIn } from "./version.ts";
import { encodeV2Store } from "../schema/index.ts";
import { clusterKeys, metaKeys } from "../schema/meta.ts";
import type { WalSnapshot } from "../wal/index.ts";
import { readMemberTable } from "./table.ts";

export const hasV2Store = (snapshot: Snapshot | undefined): snapshot is Snapshot & { data: Uint8Array } =>
  (snapshot?.data?.length ?? 0) > 0;

/** Returns undefined if the database has none, or cannot be read. */
export function storageVersionOfFile(file: string): string | undefined {
  try {
    using store = openStore(file, kindOfFile(file));
    const stored = store.get("meta", metaKeys.storageVersion);
    return stored && utf8Text(stored);
  } catch {
    return undefined;
  }
}

export const storageVersionIn = (snapDir: string): string | undefined =>
  storageVersionOfFile(path.join(snapDir, "db.lmdb")) ?? storageVersionOfFile(path.join(snapDir, "db"));

export const needsSnapFile = (storageVersion: string | undefined): boolean =>
  !isAbove(versionIn(storageVersion), { major: 3, minor: 6 });

/**
 * Returns the raft snapshot from which a member starts. It has no data if the log records a later one than the newest
 * file, and the member needs no file.
 */
export function startingSnapshot(
  newestFile: Snapshot | undefined,
  lastRecord: WalSnapshot | undefined,
  storageVersion: string | undefined,
): Snapshot | undefined {
  if (!lastRecord || lastRecord.index <= (newestFile?.metadata.index ?? 0) || needsSnapFile(storageVersion))
    return newestFile;
  const { index, term, confState = ConfState.create() } = lastRecord;
  return { data: undefined, metadata: { index, term, confState } };
}

/** Returns the `data` of a raft snapshot at the index of this database. */
export function v2StoreOfFile(file: string): Uint8Array {
  using store = openStore(file, kindOfFile(file));
  const { members, removed } = readMemberTable(store);
  const version = store.get("cluster", clusterKeys.version);
  return encodeV2Store({ members, removed, version: version && utf8Text(version), foreign: {} });
}
