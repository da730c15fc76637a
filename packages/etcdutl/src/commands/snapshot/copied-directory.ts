// A copy of a data directory as the source of `snapshot restore` and `snapshot status`. Its last writes may be only in its
// WAL, so `salvage` turns it into a snapshot. A result that may lack anything is left to the operator.
import fs from "node:fs";
import path from "node:path";
import {
  commandLine,
  ERROR,
  ExitError,
  isRepository,
  openTemporaryFile,
  type Report,
  report,
  sentence,
  type TemporaryFile,
} from "@etcd-ts/cli";
import type { Salvaged } from "@etcd-ts/server/salvage";
import { OfflineError } from "@etcd-ts/server/storage";
import { dataDirsBelow, locateMember, type MemberFiles, pathWithin } from "@etcd-ts/server/tools";
import type { CommandContext } from "../../context.ts";
import { LOST } from "../../exit.ts";
import { snapshotsText } from "../../input/snapshots-beside.ts";
import { runJob } from "../../run-job.ts";
import { SALVAGED_FILE, salvageCommand } from "../../salvage-command.ts";
import { refuseMomentFlags } from "../../snapshot-input.ts";
import { placeFor, type TemporaryPlace, temporaryFolderIn } from "../../temporary-place.ts";
import { CHUNK_BYTES } from "../../input/archive.ts";

export interface Copy {
  readonly source: string;
  /** The directories that the command writes to. */
  readonly target?: { readonly dataDir: string; readonly walDir: string | undefined } | undefined;
  /** The command that restores {@link SALVAGED_FILE}. */
  readonly restoreCommand: string;
}

export const isCopiedDirectory = (source: string): boolean =>
  source !== "-" && !isRepository(source) && fs.existsSync(source) && fs.statSync(source).isDirectory();

/** Calls `use` with a temporary snapshot of all that the directory has. Never writes to the directory. */
export async function withCopiedDirectory<T>(
  context: CommandContext,
  copy: Copy,
  use: (file: string) => Promise<T>,
): Promise<T> {
  const { source, target } = copy;
  refuseMomentFlags(context, source);
  const snapshots = snapshotsText(source);
  const files = locate(source, snapshots);
  if (writesTo(files, copy)) {
    report(context.io.err, sentence("To restore a directory from itself, write a snapshot of it first:"), detour(copy));
    throw new ExitError(ERROR, `the restore would write to its source, ${source}; nothing was changed`);
  }

  const sizeBytes = fs.statSync(files.database, { throwIfNoEntry: false })?.size ?? 0;
  const place = placeFor(target?.dataDir)(sizeBytes);
  using snapshot = openTemporaryFile({ ...place, needsPath: true });
  const found = await salvageInto(context, source, snapshot, place).catch((error: unknown) => {
    throw withRemark(error, snapshots);
  });
  if (found.keys === 0 && snapshots !== undefined)
    throw new OfflineError(`the member in ${source} has no keys. ${snapshots}`);

  const ofSnapshots = snapshots !== undefined && sentence(snapshots);
  if (!found.isComplete && !found.isOnlyUncommitted) {
    report(context.io.err, lossReport(found, copy), ofSnapshots);
    throw new ExitError(ERROR, `${source} may lack data; nothing was changed`);
  }
  report(context.io.err, usageReport(found, files), ofSnapshots);
  return await use(snapshot.path);
}

const withRemark = (error: unknown, remark: string | undefined): unknown =>
  error instanceof OfflineError && remark !== undefined
    ? new OfflineError(`${error.message}. ${remark}`, { cause: error })
    : error;

function locate(source: string, snapshots: string | undefined): MemberFiles {
  try {
    // Only a file can belong to no member.
    return locateMember(source, undefined) as MemberFiles;
  } catch (error) {
    const below = dataDirsBelow(source);
    const ofBelow = below.length > 0 ? `To use a data directory below it, name that: ${below.join(", ")}` : undefined;
    throw withRemark(withRemark(error, ofBelow), snapshots);
  }
}

function writesTo({ memberDir }: MemberFiles, { source, target }: Copy): boolean {
  if (!target) return false;
  const written = [target.dataDir, path.join(target.dataDir, "member"), ...(target.walDir ? [target.walDir] : [])];
  return written.some((dir) => [source, memberDir].some((read) => pathWithin(read, dir) !== undefined));
}

/** The result moves to a file without a name, so that an interrupted question leaves no copy of the keys behind. */
async function salvageInto(
  context: CommandContext,
  source: string,
  snapshot: TemporaryFile,
  place: TemporaryPlace,
): Promise<Salvaged> {
  const { salvage } = await import("@etcd-ts/server/salvage");
  return runJob(context, async (job) => {
    using folder = temporaryFolderIn(place.folder);
    const output = path.join(folder.path, "snapshot");
    const found = await salvage({ ...job, source, output });
    for await (const piece of fs.createReadStream(output, { signal: job.signal, highWaterMark: CHUNK_BYTES }))
      snapshot.append(piece);
    return found;
  });
}

const detour = ({ source, restoreCommand }: Copy): Report => [
  commandLine(salvageCommand({ source, output: SALVAGED_FILE })),
  commandLine(restoreCommand),
];

const lossReport = ({ keys, doubts }: Salvaged, copy: Copy): Report => [
  sentence(`\`etcdutl salvage\` finds ${keys} ${keys === 1 ? "key" : "keys"} in ${copy.source}, but has doubts:`),
  doubts.map((doubt) => sentence(doubt, { lead: "- " })),
  sentence(`The first command lists what may be lost, and exits with ${LOST}. If you accept that, run the second:`),
  detour(copy),
];

const usageReport = ({ revision, damage, isOnlyUncommitted }: Salvaged, { memberDir }: MemberFiles): Report => [
  sentence(`Using revision ${revision} of ${memberDir}, from its database and its WAL.`),
  damage.length > 0 && sentence(`The other files make up for this flaw: ${damage[0]}.`),
  isOnlyUncommitted &&
    sentence("The last writes of the WAL are included, although the member had not yet recorded them as committed."),
];
