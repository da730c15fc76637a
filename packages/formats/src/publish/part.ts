/** Files that a command writes for the user, such as snapshots. FILE is written as FILE.part. */
import fs from "node:fs";
import { type Names, publish, renameSafely } from "./rename.ts";

/** A snapshot consists of whole pages, followed by their SHA-256. */
const SECTOR_BYTES = 512;
const SHA256_BYTES = 32;

export const partOf = (file: string): string => `${file}.part`;

/** The name of a complete part that could not replace its file. Only a successful run removes it. */
const keptOf = (file: string): string => `${partOf(file)}.kept`;

/**
 * Frees the name of the part. A complete snapshot without FILE beside it is set aside, because the run that left it may
 * have lost FILE, and this run may fail too.
 */
export async function clearPart(file: string): Promise<void> {
  const part = partOf(file);
  const left = fs.lstatSync(part, { throwIfNoEntry: false });
  if (!left) return;

  const isWholeSnapshot = left.isFile() && left.size > SECTOR_BYTES && left.size % SECTOR_BYTES === SHA256_BYTES;
  if (isWholeSnapshot && !fs.existsSync(file)) await renameSafely(part, keptOf(file));
  else fs.rmSync(part, { force: true });
}

/** Gives the synced part its final name. Rejects with LastCopyError if the part must be kept. */
export async function publishPart(file: string, files?: Names): Promise<void> {
  await publish(partOf(file), file, { files, keepAs: keptOf(file) });
  // The new file supersedes the kept one, so a failure here only wastes space.
  await fs.promises.unlink(keptOf(file)).catch(() => {});
}
