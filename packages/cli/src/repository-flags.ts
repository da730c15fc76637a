// The flags of the commands that use a backup repository. They are apart from its code, which is loaded only when used.
import fs from "node:fs";
import path from "node:path";
import { flag } from "./flag.ts";
import { badArgs, ERROR, ExitError } from "./exit.ts";

export const REPOSITORY_FILE = "repository.json";

export const isBucketAddress = (source: string): boolean => /^s3:\/\//i.test(source);

/**
 * Returns whether a source names a backup repository, even one whose description is lost. An address in S3 counts as one,
 * although it may turn out to be a snapshot when it is opened.
 */
export function isRepository(source: string): boolean {
  if (isBucketAddress(source)) return true;
  return [REPOSITORY_FILE, "writers"].some((name) => fs.existsSync(path.join(source, name)));
}

/** Returns the refusal of a source that is no repository. If the user may not look into it, that is the error instead. */
export function notRepositoryError(source: string, text: string): ExitError {
  try {
    fs.statSync(path.join(source, REPOSITORY_FILE));
  } catch (error) {
    const isDenied = (error as NodeJS.ErrnoException).code === "EACCES";
    if (isDenied) return new ExitError(ERROR, `open ${source}: permission denied`, { cause: error });
  }
  return badArgs(text);
}

export const storeFlag = () =>
  flag.string("s3-endpoint", "URL of an S3 service other than Amazon's (default: $AWS_ENDPOINT_URL)", {
    isExtra: true,
  });

/** The flags for reading the content of a repository. */
export const readerFlags = () => [
  storeFlag(),
  flag.string("identity", "file with the private age key of an encrypted backup repository", {
    isExtra: true,
    isPath: true,
  }),
];

/** For the commands that read the keys of a stopped member. */
export const walDirFlag = (
  usage = "separate WAL directory of a stopped member, to check that its database has all writes",
) => flag.string("wal-dir", usage, { isExtra: true, isPath: true });

export const revisionFlag = (usage = "read this revision (default: the latest)") =>
  flag.int64("rev", usage, { isExtra: true });

/**
 * The flags for reading one restore point of a repository.
 * @param usage describes --to-revision, on a command whose --rev is missing or means something else
 */
export const momentFlags = (usage = "revision in a backup repository; another name for --rev") => [
  flag.string("to-time", "time in a backup repository: '2026-01-05 14:03', '10m ago' or latest (the default)", {
    isExtra: true,
  }),
  flag.uint("to-revision", usage, { isExtra: true }),
  flag.uint("chain", "chain of a backup repository, if several have the revision", { isExtra: true }),
  ...readerFlags(),
];
