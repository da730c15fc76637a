/** Reads what decides whether another version of etcd starts on a data directory. */
import { utf8Text } from "../../../lib/bytes.ts";
import { type Entry, EntryType } from "../../../pb/raftpb.ts";
import { OfflineError } from "../../convert/errors.ts";
import type { BackendKind } from "../../convert/member-dir.ts";
import { damageAsError, openStore, type Store } from "../../convert/store.ts";
import type { ClusterLog } from "../../members/log.ts";
import { type MemberTable, readMemberTable } from "../../members/table.ts";
import { type Membership, trueMembers } from "../../members/true-members.ts";
import { hasV2Store } from "../../members/without-v2-store.ts";
import { decodeV2Store, emptyV2Content, type V2Content } from "../../schema/index.ts";
import { clusterKeys, downgradeFromJson, metaKeys } from "../../schema/meta.ts";
import { clusterChangeOf, requestOf } from "../../schema/requests.ts";
import { type V2Keys, v2KeysOf } from "../v2-keys.ts";
import { skimmedEntryAt } from "../../wal/entry-list.ts";
import { type Version, versionIn } from "../../members/version.ts";

export interface DatabaseState {
  readonly storageVersion: Version;
  readonly clusterVersion: Version | undefined;
  /** Undefined unless `downgrade enable` is in effect. */
  readonly downgradeTarget: Version | undefined;
  readonly table: MemberTable;
}

export function readDatabaseState(file: string, kind: BackendKind): DatabaseState {
  using store = openStore(file, kind);
  const text = (key: Uint8Array): string | undefined => {
    const value = store.get("cluster", key);
    return value && utf8Text(value);
  };
  try {
    const downgrade = downgradeFromJson(text(clusterKeys.downgrade));
    return {
      storageVersion: storageVersionOf(store),
      clusterVersion: versionIn(text(clusterKeys.version)),
      downgradeTarget: downgrade?.enabled ? versionIn(downgrade.targetVersion) : undefined,
      table: readMemberTable(store),
    };
  } catch (error) {
    throw damageAsError(file, error);
  }
}

function storageVersionOf(store: Store): Version {
  const stored = store.get("meta", metaKeys.storageVersion);
  if (stored) {
    const version = versionIn(utf8Text(stored));
    if (!version) throw new OfflineError(`the storage version ${JSON.stringify(utf8Text(stored))} is invalid`);
    return version;
  }
  const term = store.get("meta", metaKeys.term);
  if (!term || term.every((byte) => byte === 0)) {
    throw new OfflineError(
      "missing term information: etcd 3.5 or later has not run on this database. Upgrade to 3.5 first, which needs no migration",
    );
  }
  return { major: 3, minor: 5 };
}

export interface MemberState extends DatabaseState {
  readonly log: ClusterLog;
  /** The content of the raft snapshot; empty if it has no data. */
  readonly store: V2Content;
  /** The last entry that a new raft snapshot would cover. Undefined if the log lacks the database's entry. */
  readonly at: Pick<Entry, "index" | "term"> | undefined;
  /** The members at that entry. For a running member, those of its whole log: an idle one stores its index only as it stops. */
  readonly membership: Membership;
  /** The entries that the next start would still apply. A running member applies its own before it stops. */
  readonly pending: readonly Entry[];
  /** Whether the member has run in a cluster with others. A restored directory has not. */
  readonly hasPeers: boolean;
  readonly v2: V2Keys;
}

export function memberStateOf(database: DatabaseState, log: ClusterLog, isRunning: boolean): MemberState {
  const { table } = database;
  const { snapshot, entries } = log;
  const store = hasV2Store(snapshot) ? decodeV2Store(snapshot.data) : emptyV2Content();
  const sources = { from: snapshot ?? "first entry", table } as const;
  const applied = trueMembers({ ...sources, entries: entries.filter(({ index }) => index <= table.index) });
  const latest = trueMembers({ ...sources, entries });
  const others = [...applied.members.values(), ...latest.members.values()].filter(({ id }) => id !== log.memberId);
  // The only voter commits whatever its log has.
  const committedIndex = others.every(({ isLearner }) => isLearner) ? Number.POSITIVE_INFINITY : log.hardState.commit;
  let at = snapshot?.metadata.index === table.index ? snapshot.metadata : skimmedEntryAt(log, table.index);
  // etcd stores its index only with a change of the database, so after a kill it is behind the last health probes.
  for (const entry of entries) {
    if (at?.index === entry.index - 1 && entry.index <= committedIndex && needsNoServer(entry)) at = entry;
  }
  // The snapshot of a restore has term 1.
  const hasHadLeader = !hasV2Store(snapshot) && (snapshot?.metadata.term ?? 0) > 1;
  const lastIndex = at?.index ?? table.index;
  return {
    ...database,
    log,
    store,
    at,
    membership: isRunning
      ? latest
      : trueMembers({ ...sources, entries: entries.filter(({ index }) => index <= lastIndex) }),
    pending: isRunning ? [] : entries.filter(({ index }) => index > lastIndex),
    hasPeers: others.length > 0 && (entries.length > 0 || store.version !== undefined || hasHadLeader),
    v2: v2KeysOf(log),
  };
}

/** Returns whether an entry changes nothing in the database, except perhaps a member's attributes. */
function needsNoServer(entry: Entry): boolean {
  if (entry.type !== EntryType.EntryNormal) return false;
  const change = clusterChangeOf(entry);
  return change ? change.kind === "attributes" : entry.data?.length === 0 || requestOf(entry)?.v2 !== undefined;
}
