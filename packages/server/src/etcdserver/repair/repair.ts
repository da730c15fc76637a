/**
 * Checks the database before LMDB opens it, and repairs it from the first source that applies:
 *
 *   the keys           if only rows of the index are damaged
 *   the member's log   if it has peers and no snapshot, so that the log has every entry
 *   the leader         if it has peers: its snapshot, or the entries before the member's own (fetch-state.ts)
 *
 * A member without peers holds the only copy, so its operator decides. It starts if LMDB can open the file.
 *
 * A snapshot is saved like any received one, and its database takes the place of the damaged file only afterwards.
 * After a crash at any step, the database is still damaged or behind the snapshot, and the repair runs again.
 */
import fs from "node:fs";
import { EMPTY_BYTES } from "../../lib/bytes.ts";
import { DamageError } from "../../lib/damage.ts";
import type { Random } from "../../lib/random.ts";
import { decodeConfChangeContext, decodeV2Store, type Member } from "../../membership/index.ts";
import { Metadata } from "../../pb/etcdserverpb.ts";
import { ConfChange, ConfChangeType, type Entry, EntryType, type Snapshot } from "../../pb/raftpb.ts";
import {
  type DataDirPaths,
  type LmdbDamage,
  indexOfDatabase,
  SnapStore,
  systemFiles,
  type WalOptions,
  walExists,
} from "../../storage/index.ts";
import { startFindingDamage, usedBytesOfLmdb } from "../../storage/internal.ts";
import { BootstrapError } from "../bootstrap/bootstrap-error.ts";
import { MemberDisk } from "../consensus/member-disk.ts";
import { openStartingPoint, type StartingPoint, stateAt } from "../bootstrap/starting-point.ts";
import { ReceivedDatabases } from "../snapshots/received-databases.ts";
import { adviceWithoutPeers } from "./damage.ts";
import { fetchState, type RepairPeers } from "./fetch-state.ts";
import { spaceShortage } from "./space.ts";
import type { Environment } from "../environment.ts";

export interface RepairDeps {
  readonly env: Pick<Environment, "clock" | "config" | "logger">;
  readonly random: Random;
  readonly paths: DataDirPaths;
  readonly peers: RepairPeers;
  /** Damage that the member found while it last ran in this process. */
  readonly knownDamage: DamageError | undefined;
  readonly walOptions: WalOptions;
  /** Checks and converts databases in this thread, for tests. */
  readonly isInline: boolean;
  /** Gets the state of a repair, for the operator. */
  onStatus(text: string): void;
}

/** What the rest of the start must do. */
export interface CheckedDatabase {
  readonly isRepaired: boolean;
  /** Damage that remains. */
  readonly damage?: DamageError;
  /** The index must be rebuilt. */
  readonly discardsIndex?: boolean;
  /** Entries before the member's snapshot, from which the database must be rebuilt. */
  readonly earlierEntries?: readonly Entry[];
  /** The log, if it was opened during the check and is still valid. The caller must close it. */
  readonly start?: StartingPoint | undefined;
}

const hasContent = (file: string): boolean => {
  const stat = fs.statSync(file, { throwIfNoEntry: false });
  return stat?.isFile() === true && stat.size > 0;
};

/** Returns whether the log starts after the database's last entry, and no other database can fill the gap. */
async function isBehindSnapshot(paths: DataDirPaths, snaps: SnapStore, index: number | undefined): Promise<boolean> {
  if (index === undefined || (await snaps.hasDatabase(index))) return false;
  return [paths.backendFile, paths.boltFile].every((file) => (indexOfDatabase(file) ?? 0) < index);
}

async function openLog({ paths, walOptions }: RepairDeps, snaps: SnapStore): Promise<StartingPoint | undefined> {
  const { backendFile, walDir } = paths;
  if (!(await walExists(walDir))) return undefined;
  return openStartingPoint({ walDir, walOptions }, snaps, indexOfDatabase(backendFile) ?? 0);
}

export async function checkDatabase(deps: RepairDeps): Promise<CheckedDatabase> {
  const { paths, knownDamage } = deps;
  const snaps = new SnapStore({ dir: paths.snapDir, clock: deps.env.clock, logger: deps.env.logger });
  const isBehind = async () => isBehindSnapshot(paths, snaps, (await snaps.newest())?.metadata.index);
  if (!hasContent(paths.backendFile)) {
    return knownDamage || (await isBehind()) ? repairIfPossible(deps, snaps, undefined) : { isRepaired: false };
  }
  const finding = startFindingDamage(paths.backendFile, !deps.isInline);
  // An error in the log comes again when the log is needed.
  const opening = openLog(deps, snaps).catch(() => undefined);
  let found: LmdbDamage | undefined;
  let isSound = false;
  try {
    found = await finding;
    await opening;
    isSound = !found && !knownDamage && !(await isBehind());
  } finally {
    if (!isSound) await (await opening)?.opened.wal.close();
  }
  return isSound ? { isRepaired: false, start: await opening } : repairIfPossible(deps, snaps, found);
}

async function repairIfPossible(
  deps: RepairDeps,
  snaps: SnapStore,
  found: LmdbDamage | undefined,
): Promise<CheckedDatabase> {
  const { paths } = deps;
  const { config, logger } = deps.env;
  const { backendFile } = paths;
  const damage = found ? new DamageError(found.problem) : deps.knownDamage;
  if (found?.extent === "index") {
    logger.error("found damage in the database; rebuilding its index", { path: backendFile, damage: found.problem });
    deps.onStatus("it is rebuilding the index");
    return { isRepaired: true, discardsIndex: true };
  }
  let hasWholeLog = false;
  const start = await openLog(deps, snaps);
  if (start) {
    try {
      hasWholeLog = start.snapshot === undefined;
      const isNeeded = damage || (await isBehindSnapshot(paths, snaps, start.snapshot?.metadata.index));
      const problem = damage?.detail ?? "it is missing, or older than the start of the log";
      const repaired = isNeeded && !config.forceNewCluster && (await repair(deps, snaps, start, problem));
      if (repaired) return repaired;
    } finally {
      await start.opened.wal.close();
    }
  }
  if (!damage) return { isRepaired: false };
  const text = `${backendFile} is damaged: ${damage.detail}; ${adviceWithoutPeers(hasWholeLog)}`;
  if (found?.extent === "structure") throw new BootstrapError(text);
  // The start still fails if it needs the damaged row.
  logger.warn("starting with a damaged database", { error: text });
  return { isRepaired: false, damage };
}

/** Returns the members after a snapshot and its entries. Changes that apply would refuse are included. */
function membersOfLog(snapshot: Snapshot | undefined, entries: readonly Entry[]): Member[] {
  const members = new Map(snapshot?.data ? decodeV2Store(snapshot.data).members : []);
  for (const { type, data } of entries) {
    if (type !== EntryType.EntryConfChange) continue;
    const change = ConfChange.decode(data ?? EMPTY_BYTES);
    if (change.type === ConfChangeType.ConfChangeRemoveNode) {
      members.delete(change.nodeId);
      continue;
    }
    const { member, isPromote } = decodeConfChangeContext(change.context ?? EMPTY_BYTES);
    const known = members.get(change.nodeId);
    if (change.type === ConfChangeType.ConfChangeUpdateNode) {
      if (known) members.set(known.id, { ...known, peerUrls: member.peerUrls });
    } else if (!isPromote) members.set(member.id, known ?? member);
    else if (known) members.set(known.id, { ...known, isLearner: false });
  }
  return [...members.values()];
}

/** Resolves with undefined if there is no other voter. */
async function repair(
  deps: RepairDeps,
  snaps: SnapStore,
  start: StartingPoint,
  problem: string,
): Promise<CheckedDatabase | undefined> {
  const { env, paths } = deps;
  const { snapshot, opened } = start;
  const { nodeId: memberId } = Metadata.decode(opened.metadata);
  const others = membersOfLog(snapshot, opened.entries).filter(({ id }) => id !== memberId);
  if (others.every(({ isLearner }) => isLearner)) return undefined;
  const source = snapshot ? "leader" : "log";
  env.logger.error(`found damage in the database; repairing it from the ${source}`, {
    path: paths.backendFile,
    damage: problem,
  });
  // The file from an earlier repair would be replaced at the end anyway.
  if (hasContent(paths.backendFile)) await systemFiles.removeTree(keptFile(paths));
  await snaps.removeTemporaries();
  const databaseBytes = usedBytesOfLmdb(paths.backendFile);
  const shortage = () => spaceShortage(paths.snapDir, databaseBytes, source);
  const disk = new MemberDisk(opened.wal, snaps, env.config);
  const received = new ReceivedDatabases(snaps, deps.isInline);
  const { state, hardState } =
    snapshot || shortage() !== undefined
      ? await fetchState({ ...deps, walDir: paths.walDir, start, snaps, disk, received, others, shortage })
      : { state: undefined, hardState: opened.hardState };
  deps.onStatus("it is applying the entries that its new database lacks");
  if (state && "snapshot" in state) {
    // The entries after it stay in the log, if they continue it.
    const { index } = state.snapshot.metadata;
    const commit = Math.max(hardState.commit, index);
    await disk.saveSnapshot(state.snapshot, { ...stateAt(state.snapshot, hardState), commit }, []);
    const converted = await received.take(index);
    await setAside(deps);
    await systemFiles.rename(converted, paths.backendFile);
    await systemFiles.syncDirectory(paths.snapDir);
    return { isRepaired: true };
  }
  await setAside(deps);
  return { isRepaired: true, ...(state && { earlierEntries: state.entries }) };
}

const keptFile = ({ backendFile }: DataDirPaths): string => `${backendFile}.damaged`;

/** Keeps the damaged file for inspection. */
async function setAside({ env, paths }: RepairDeps): Promise<void> {
  if (!hasContent(paths.backendFile)) return;
  const kept = keptFile(paths);
  await systemFiles.rename(paths.backendFile, kept);
  await systemFiles.syncDirectory(paths.snapDir);
  env.logger.warn("renamed the damaged database; it is not used any more and can be deleted", { path: kept });
}
