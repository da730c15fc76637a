import fs from "node:fs";
import { ERROR, ExitError, flag } from "@etcd-ts/cli";
import { type CommandContext, command } from "../../context.ts";
import { runEtcdutl } from "../../etcdutl.ts";
import { snapshotSave } from "./save.ts";

export const snapshot = () =>
  command("snapshot", "<subcommand>")
    .summary("Manage snapshots of the database")
    .examples("etcdctl snapshot save backup.db")
    .subcommands(snapshotSave(), snapshotRestore(), snapshotStatus());

/** Flags of `restore` that are not forwarded to etcdutl unchanged. */
const OWN_FLAGS = ["data-dir", "help"];

/**
 * Unlike in etcdutl, --data-dir has a default. The command writes a bbolt database, which both this server and the
 * original etcd accept, unless ETCDUTL_BACKEND selects another format.
 */
const snapshotRestore = () =>
  command("restore", "<filename> [options]")
    .summary("Restore a snapshot into a data directory (use etcdutl)")
    .examples("etcdutl snapshot restore backup.db --data-dir=default.etcd")
    .completes("file")
    .flags(
      flag.uint64("initial-memory-map-size", "accepted for compatibility"),
      flag.string("data-dir", "data directory to create (default: NAME.etcd)", { isPath: true }),
      flag.string("wal-dir", "separate WAL directory", { isPath: true }),
      flag.string("initial-cluster", "members of the new cluster: NAME=URL, comma separated", {
        default: "default=http://localhost:2380",
      }),
      flag.string("initial-cluster-token", "token that distinguishes the new cluster from others", {
        default: "etcd-cluster",
      }),
      flag.string("initial-advertise-peer-urls", "peer URLs of this member", { default: "http://localhost:2380" }),
      flag.string("name", "name of this member", { default: "default" }),
      flag.bool("skip-hash-check", "skip the integrity check; files copied from a data directory have no hash"),
      flag.uint64("bump-revision", "increase the latest revision by this much"),
      flag.bool("mark-compacted", "mark revisions before the bumped revision as compacted; requires --bump-revision"),
    )
    .run(async (context, args) => {
      warnDeprecated(context, "restore");
      // The flags are passed on by their names at run time.
      const { flags, io }: CommandContext = context;
      const dataDir = flags.string("data-dir") || `${flags.string("name")}.etcd`;
      const passed = context.command.options
        .map((option) => option.name())
        .filter((name) => name === "initial-memory-map-size" || (flags.changed(name) && !OWN_FLAGS.includes(name)))
        .map((name) => `--${name}=${flags.text(name)}`);
      return runEtcdutl(context, ["snapshot", "restore", `--data-dir=${dataDir}`, ...passed], args, {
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
