import fs from "node:fs";
import { type Command, ERROR, ExitError, restoreFlags } from "@etcd-ts/cli";
import { type CommandContext, command } from "../../context.ts";
import { restoreWords, runEtcdutl } from "../../etcdutl.ts";

/** Returns the group with `others` and the commands that etcdutl runs, which need no client. */
export const snapshotGroup = (...others: readonly Command<CommandContext>[]) =>
  command("snapshot", "<subcommand>")
    .group("Backup and recovery", 2)
    .summary("Save a snapshot; etcdutl restores it")
    .examples("etcdctl snapshot save backup.db")
    .subcommands(...others, snapshotRestore(), snapshotStatus());

const originalFlags = () => restoreFlags().filter(({ isExtra }) => !isExtra);

/**
 * Unlike in etcdutl, --data-dir has a default. The command writes a bbolt database, which both this server and the
 * original etcd accept, unless ETCDUTL_BACKEND selects another format.
 */
const snapshotRestore = () =>
  command("restore", "<filename> [options]")
    .prints("report")
    .summary("Restore a snapshot into a data directory (use etcdutl)")
    .examples("etcdutl snapshot restore backup.db --data-dir=default.etcd")
    .completes("file")
    .flags(...originalFlags())
    .run(async (context, args) => {
      warnDeprecated(context, "restore");
      const { flags, io } = context;
      // The size is logged, and the default of etcdutl is another.
      const size = flags.changed("initial-memory-map-size") ? [] : ["--initial-memory-map-size=0"];
      return runEtcdutl(context, [...restoreWords(context, originalFlags()), ...size], args, {
        ETCDUTL_BACKEND: io.env.ETCDUTL_BACKEND || "bbolt",
      });
    });

const snapshotStatus = () =>
  command("status", "<filename>")
    .summary("Print hash, revision, keys and size of a snapshot (use etcdutl)")
    .description("Columns of the simple format: hash, revision, total keys, total size.")
    .examples("etcdutl snapshot status backup.db -w table")
    .completes("file")
    .run(async (context, args) => {
      warnDeprecated(context, "status");
      const [file] = args;
      if (context.flags.string("write-out") === "protobuf" && args.length === 1 && !fs.existsSync(file as string)) {
        // A missing file is reported before the unsupported format.
        throw new ExitError(ERROR, `stat ${file}: no such file or directory`);
      }
      return runEtcdutl(context, ["snapshot", "status"], args);
    });

function warnDeprecated({ io }: CommandContext, command: string): void {
  io.err.write(`Deprecated: Use \`etcdutl snapshot ${command}\` instead.\n\n`);
}
