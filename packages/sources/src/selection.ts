// The flags with which every command selects a snapshot or a backup, and a revision of it.
import {
  badArgs,
  type Flags,
  isRepository,
  type momentFlags,
  notRepositoryError,
  type revisionFlag,
  type walDirFlag,
} from "@etcd-ts/cli";
import type { KeySpan } from "@etcd-ts/client/internal";

/** A database file or a repository, and the newest revision of it that a command reads. */
export interface Selection {
  /** A file, `-` for standard input, a data directory, or a repository. */
  readonly location: string;
  /** The `--wal-dir` of the member whose data directory or database this is. */
  readonly walDir?: string | undefined;
  /** Undefined for the latest. */
  readonly revision?: number | undefined;
  /** As the user wrote it. */
  readonly time?: string | undefined;
  readonly chain?: number | undefined;
  readonly s3Endpoint?: string | undefined;
  readonly identityFile?: string | undefined;
}

/** What a command is going to read. A source keeps nothing else. */
export interface Needs {
  readonly scope: KeySpan;
  /**
   * `state`: only the selected revision. `history`: changes, and a few earlier revisions. `browsing`: many revisions,
   * in any order.
   */
  readonly use: "state" | "history" | "browsing";
  /** The sizes of the values are enough. */
  readonly omitsValues?: boolean;
  /** The command only prints, so it may read what is left of a damaged file. It fails afterwards. */
  readonly acceptsDamage?: boolean;
  /** The command writes the selected state to a cluster, so it needs a named point if the revision has gone back. */
  readonly writes?: boolean;
}

/** The source as messages name it. */
export const sourceName = (location: string): string => (location === "-" ? "standard input" : location);

type SelectionFlags = Flags<ReturnType<typeof momentFlags>[number] | ReturnType<typeof revisionFlag>>;

/** Returns --rev, or its other name --to-revision; undefined for the latest. @throws ExitError */
export function selectedRevision(flags: SelectionFlags): number | undefined {
  if (!flags.changed("to-revision")) return flags.number("rev") > 0 ? flags.number("rev") : undefined;
  if (flags.changed("rev")) throw badArgs("--rev and --to-revision cannot be set at the same time, choose one");
  return flags.number("to-revision");
}

/** Like {@link selectionOf}, for a command that also reads data directories. @throws ExitError */
export function memberSelectionOf(
  flags: SelectionFlags & Flags<ReturnType<typeof walDirFlag>>,
  location: string,
): Selection {
  const selection = selectionOf(flags, location);
  const walDir = walDirOf(flags, location);
  return walDir === undefined ? selection : { ...selection, walDir };
}

/** Returns --wal-dir. @throws ExitError if the source is a repository */
export function walDirOf(flags: Flags<ReturnType<typeof walDirFlag>>, location: string): string | undefined {
  const walDir = flags.string("wal-dir");
  if (walDir === "") return undefined;
  if (isRepository(location))
    throw badArgs(`--wal-dir requires a data directory, but ${location} is a backup repository`);
  return walDir;
}

/** Reads the flags of `momentFlags`. @throws ExitError if one does not apply to the source */
export function selectionOf(flags: SelectionFlags, location: string, revisionOf = selectedRevision): Selection {
  const revision = revisionOf(flags);
  if (flags.changed("to-time") && revision !== undefined) {
    throw badArgs(`--to-time and --${flags.changed("to-revision") ? "to-revision" : "rev"} cannot be used together`);
  }
  if (!isRepository(location)) {
    const name = (["to-time", "chain", "s3-endpoint", "identity"] as const).find((each) => flags.isTyped(each));
    if (name === undefined) return { location, revision };
    throw notRepositoryError(
      location,
      `--${name} requires a backup repository, but ${sourceName(location)} is not one`,
    );
  }
  return {
    location,
    revision,
    time: flags.changed("to-time") ? flags.string("to-time") : undefined,
    chain: flags.changed("chain") ? flags.number("chain") : undefined,
    s3Endpoint: flags.string("s3-endpoint"),
    identityFile: flags.string("identity"),
  };
}
