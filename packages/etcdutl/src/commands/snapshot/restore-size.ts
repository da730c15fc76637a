// Compares the size of a restored database with the quota, and with its disk.
import { humanBytes, percent } from "@etcd-ts/cli";
import { logShortage, serviceOwner, shortageText } from "@etcd-ts/server/tools";
import type { CommandContext } from "../../context.ts";
import type { Chosen } from "../../repository/moment.ts";

const DEFAULT_QUOTA_BYTES = 2 * 2 ** 30;

function quotaOf(
  { flags }: CommandContext,
  chosen: Chosen | undefined,
): { readonly bytes: number; readonly text: string } {
  const given = flags.number("quota-backend-bytes");
  const bytes = given || chosen?.quotaBytes || DEFAULT_QUOTA_BYTES;
  const name = given ? "the quota" : chosen?.quotaBytes ? "the cluster's quota" : "etcd's default quota";
  return { bytes, text: `${name} of ${humanBytes(bytes)}` };
}

/** Shows the size on a terminal and in a dry run, and warns everywhere if it exceeds the quota. */
export function reportSize(context: CommandContext, dbSize: number, chosen: Chosen | undefined, isPlan = false): void {
  const { command, flags, io } = context;
  const quota = quotaOf(context, chosen);
  const isRestore = command.name() === "restore";
  const isDryRun = isRestore && (isPlan || flags.bool("dry-run"));
  const isDone = isRestore && !isDryRun;
  const size = `the restored database ${isDone ? "takes" : "will take"} ${humanBytes(dbSize)}`;
  if (quota.bytes > 0 && dbSize >= quota.bytes) {
    const isBumped =
      isRestore &&
      (flags.changed("bump-revision") ? flags.number("bump-revision") > 0 : flags.bool("all") || flags.bool("replace"));
    const remedy = flags.bool("compact") || isBumped ? "Start" : "Add --compact to leave out the history, or start";
    io.err.write(
      `Warning: ${size}, more than ${quota.text}. With that quota, the member refuses writes (NOSPACE). ` +
        `${remedy} all members with a larger --quota-backend-bytes.\n`,
    );
  } else if (io.err.isTerminal || isDryRun) {
    const share = quota.bytes > 0 ? `, ${percent(dbSize, quota.bytes)} of ${quota.text}` : "";
    io.err.write(`${size.replace(/^t/, "T")}${share}.\n`);
  }
}

interface NewDirectory {
  readonly dataDir: string;
  readonly walDir?: string;
  readonly backend: string;
  readonly dbSize: number;
}

/** Only a warning, because a new directory may be copied elsewhere. */
export function warnOfLogRoom(
  { flags, io }: CommandContext,
  source: { readonly name: string; readonly file: string },
  { dataDir, walDir = dataDir, backend, dbSize }: NewDirectory,
): void {
  if (backend === "lmdb") return;
  const lackingBytes = logShortage({
    dataDir,
    walDir,
    owner: serviceOwner(dataDir),
    writtenBytes: flags.bool("dry-run") ? dbSize : 0,
    leaving: source.file === source.name ? [] : [source.file],
  });
  if (lackingBytes > 0)
    io.err.write(`Warning: ${shortageText(walDir, lackingBytes)}. Free that space before you start etcd here.\n`);
}
