/** A restore in place in two steps: the new database is built while the old member runs, and exchanged after its stop. */
import fs from "node:fs";
import { spareBytesReader } from "@etcd-ts/formats/disk-space";
import { renameSafely } from "@etcd-ts/formats/publish";
import { OfflineError } from "../convert/errors.ts";
import { jobOf } from "../convert/job.ts";
import type { MemberDirs } from "../convert/member-dir.ts";
import { pathExists } from "../file-system.ts";
import { requireCreatable } from "./fresh-member.ts";
import { resolveInitialCluster } from "./initial-cluster.ts";
import { diskOf, isFullFor, LOG_ROOM_BYTES } from "./log-room.ts";
import { MemberSwap } from "./member-swap.ts";
import {
  checkLogRoom,
  exchangeMembers,
  inStaging,
  isRunning,
  type Replaced,
  type ReplaceOptions,
  roomFor,
  survey,
} from "./replace.ts";
import { completeMember, writeMember } from "./restore.ts";
import { MARGIN_BYTES, nearestExisting, requireSpace } from "./space.ts";

/** A file that is yet to be written. */
export interface FutureFile {
  readonly folder: string;
  readonly bytes: number;
}

/** What a build will write. */
export interface BuildSizes {
  readonly databaseBytes: number;
  /** The snapshot, if it has yet to arrive. */
  readonly copy: FutureFile;
  /** Its content, if it is packed. That file is gone before etcd starts. */
  readonly unpacked: FutureFile;
}

export interface CheckedPlace extends Pick<Replaced, "otherFiles" | "shortage"> {
  /** The build leaves a running member the room for its next WAL segments. */
  readonly hasRoomBeforeStop: boolean;
}

/** Makes the checks of a replacement that need no snapshot. It changes nothing, and works while etcd runs. */
export async function checkPlace(options: ReplaceOptions, sizes: BuildSizes, nowMs: number): Promise<CheckedPlace> {
  const replacing = survey(options, nowMs);
  const { swap, owner } = replacing;
  const { walDir } = swap.paths;
  const { dir } = roomFor(swap);
  await resolveInitialCluster(options);
  requireCreatable(swap.staging);

  const partOn = (disk: string, { folder, bytes }: FutureFile): number => (diskOf(folder) === diskOf(disk) ? bytes : 0);
  // The build replaces what an earlier one has left.
  const leftBytes = swap.builtFiles().reduce((sum, file) => sum + fs.statSync(file).size, 0);
  const writtenBytes = sizes.databaseBytes + swap.logCopyBytes() - leftBytes;
  const peakBytes = writtenBytes + MARGIN_BYTES + partOn(dir, sizes.copy) + partOn(dir, sizes.unpacked);
  requireSpace(dir, peakBytes, { ...options, isPreview: true });
  const shortage = checkLogRoom(replacing, {
    writtenBytes: writtenBytes + partOn(dir, sizes.copy),
    isRunning: await isRunning(options),
    isDryRun: true,
    wasFull: isFullFor(owner, walDir),
  });

  const spareBytes = (options.freeBytes ?? spareBytesReader())(nearestExisting(dir));
  return {
    otherFiles: swap.otherFiles(),
    ...(shortage !== undefined && { shortage }),
    hasRoomBeforeStop: spareBytes >= peakBytes + LOG_ROOM_BYTES,
  };
}

/**
 * Writes the new database, and changes nothing of the old member. The file belongs to this user until its exchange, so
 * that it does not count against a disk quota of etcd's.
 * @param state.isBeforeStop members may run, so it throws NoSpaceError unless it leaves them room
 */
export async function buildDatabase(
  options: ReplaceOptions,
  { isBeforeStop, nowMs }: { readonly isBeforeStop: boolean; readonly nowMs: number },
): Promise<void> {
  const replacing = survey(options, nowMs);
  const { swap, owner } = replacing;
  const { files } = jobOf(options);
  const logCopyBytes = swap.logCopyBytes();
  const room = isBeforeStop
    ? { ...roomFor(swap), isForStoppedMember: false, otherBytes: logCopyBytes + LOG_ROOM_BYTES }
    : roomFor(swap);

  await inStaging(replacing, { files }, async () => {
    const wasFull = isFullFor(owner, swap.paths.walDir);
    // The WAL's directory is left alone, because etcd deletes it at a start without a WAL.
    const { database, clusterId } = await writeMember({ ...options, dataDir: swap.staged.dataDir, walDir: "" }, room);
    const state = { writtenBytes: logCopyBytes, wasFull, isRunning: await isRunning(options) };
    checkLogRoom(replacing, { ...state, isDryRun: isBeforeStop });
    await renameSafely(database, swap.builtFile(clusterId), { files });
  });
}

/** Replaces the stopped member with one that has the database of {@link buildDatabase}. It does not read the snapshot. */
export async function exchangeBuilt(
  options: ReplaceOptions,
  nowMs: number,
): Promise<{ readonly keptDir: string | undefined; readonly earlierKeptDir: string | undefined }> {
  const replacing = survey(options, nowMs);
  const { swap, earlierKeptDir } = replacing;
  const built = swap.builtFile((await resolveInitialCluster(options)).clusterId);
  if (!pathExists(built)) throw new OfflineError(`the new database ${built} is gone. Nothing was changed`);

  const { hasKept } = await exchangeMembers(replacing, (staged) => completeMember(staged, built), built);
  return { keptDir: swap.interrupted ?? (hasKept ? swap.kept : undefined), earlierKeptDir };
}

/** Removes the result of {@link buildDatabase}, even a partial one. */
export async function discardBuilt(dirs: MemberDirs, nowMs: number): Promise<void> {
  const swap = new MemberSwap(dirs, nowMs);
  if (pathExists(swap.staging)) await inStaging({ swap, owner: undefined }, jobOf({}), async () => {});
}
