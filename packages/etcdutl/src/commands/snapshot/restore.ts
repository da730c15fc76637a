import { badArgs, onlyArgument, restoreFlags } from "@etcd-ts/cli";
import { restoreSnapshot } from "@etcd-ts/server/storage";
import { refuseKeptFolder } from "@etcd-ts/server/tools";
import { chosenBackend } from "../../backend-flag.ts";
import { chownFields, printChown } from "../../chown-advice.ts";
import { type CommandContext, command } from "../../context.ts";
import { strayDataDir } from "../../operand-advice.ts";
import { hex, isJson, printDoneOrPlan } from "../../print.ts";
import { runJob } from "../../run-job.ts";
import { skipsHashCheck, withDatabase } from "../../snapshot-input.ts";
import { dataDirOf, nextStepText, restoreCommand, withAdvice } from "./restore-advice.ts";
import { restoreAll } from "./restore-all.ts";
import { restoreInPlace } from "./restore-replace.ts";
import { warnOfLogRoom } from "./restore-size.ts";
import { reportContent, warnOfLostMembers } from "./restore-warning.ts";

export const snapshotRestore = () =>
  command("restore", "<filename> --data-dir {output dir} [options]")
    .summary("Restore a snapshot in place, or into a new data directory")
    .flags(...restoreFlags({ isOfEtcdutl: true }))
    .description(
      "With --replace, restores a stopped member in place, and keeps its old data. For several members, it prints a command for each.\n" +
        "With --all, creates a new data directory for each member of the cluster.\n" +
        "Both require --data-dir.\n" +
        "With neither, creates one data directory, as etcd's tool does. That directory must be missing or empty.\n" +
        "\n" +
        "The source is a snapshot, plain or packed, standard input (-), or a repository of `etcdctl backup run`.",
    )
    .examples(
      "etcdutl snapshot restore backup.db --data-dir /var/lib/etcd --replace --dry-run",
      "etcdutl snapshot restore backup.db.gz --all --data-dir restored",
      "etcdutl snapshot restore backup.db --data-dir restored.etcd",
    )
    .completes("file")
    .prints((flags) => (flags.bool("print-commands") ? "result" : "report"))
    .run(async (context, args) => {
      const { command, flags } = context;
      if (flags.bool("replace") || flags.bool("all") || strayDataDir(command) !== undefined)
        command.requireFlags(["data-dir"]);
      const snapshotName = onlyArgument(args, "snapshot restore requires exactly one argument");
      if (flags.changed("snapshot-revision") && !flags.bool("replace"))
        throw badArgs("--snapshot-revision requires --replace");
      refuseKeptFolder(dataDirOf(context));
      const restore = flags.bool("replace") ? restoreInPlace : flags.bool("all") ? restoreAll : restoreOne;
      await restore(context, snapshotName).catch((error: unknown) => {
        throw withAdvice(context, error);
      });
    });

async function restoreOne(context: CommandContext, snapshotName: string): Promise<void> {
  const { flags, io, logger } = context;
  if (flags.bool("print-commands"))
    throw badArgs("--print-commands requires --all or --replace", restoreCommand(context, { all: true }));
  const bumpRevision = flags.bigint("bump-revision");
  const markCompacted = flags.bool("mark-compacted");
  if (bumpRevision > 0n !== markCompacted) {
    const advice = markCompacted
      ? "add --bump-revision with the amount, or omit --mark-compacted"
      : restoreCommand(context, { "mark-compacted": true });
    throw badArgs("--mark-compacted required if --revision-bump > 0", advice);
  }
  const isDryRun = flags.bool("dry-run");
  const options = {
    dataDir: dataDirOf(context),
    walDir: flags.string("wal-dir"),
    name: flags.string("name"),
    initialCluster: flags.string("initial-cluster"),
    initialClusterToken: flags.string("initial-cluster-token"),
    initialAdvertisePeerUrls: flags.string("initial-advertise-peer-urls"),
    skipHashCheck: flags.bool("skip-hash-check"),
    bumpRevision,
    markCompacted,
    compacts: flags.bool("compact"),
    dropsAlarms: flags.bool("drop-alarms"),
    initialMemoryMapSize: flags.bigint("initial-memory-map-size"),
    backend: chosenBackend(context),
    logger,
    isDryRun,
    chownFields,
  };
  const { pendingChown, clusterId, memberId, members, ...rest } = await withDatabase(
    context,
    snapshotName,
    { dataDir: options.dataDir, wrongHash: options.skipHashCheck ? "ignore" : "caller" },
    async (snapshotPath, chosen) => {
      // The size that a dry run prints leaves out the hash only if that run checks it.
      const skipHashCheck = isDryRun ? options.skipHashCheck : skipsHashCheck(context, snapshotName, snapshotPath);
      const restored = await runJob(context, (job) =>
        restoreSnapshot({ ...job, ...options, snapshotPath, snapshotName, skipHashCheck }),
      );
      warnOfLostMembers(context, snapshotPath);
      const source = { name: snapshotName, file: snapshotPath, chosen };
      await reportContent(context, source, restored, { bump: bumpRevision, isPlan: isDryRun });
      warnOfLogRoom(context, source, restored);
      return restored;
    },
  );
  const json = {
    ...rest,
    clusterId: hex(clusterId),
    memberId: hex(memberId),
    members: members.map(({ id, name, peerUrls }) => ({ id: hex(id), name, peerURLs: peerUrls })),
  };
  if (io.err.isTerminal && !isDryRun && !isJson(context)) io.err.write(nextStepText(context, rest));
  else
    printDoneOrPlan(context, isDryRun ? { snapshot: snapshotName, ...json } : json, [
      ["would restore", `${snapshotName}, ${rest.sizeBytes} bytes, revision ${rest.revision}`],
      ["into", `${rest.database} (${rest.backend})`],
      ["log", rest.walDir],
      ["member", `${json.memberId} of cluster ${json.clusterId}`],
      ...members.map(({ id, name, peerUrls }) => ["  with", `${hex(id)} ${name} ${peerUrls.join(",")}`] as const),
    ]);
  printChown(context, pendingChown);
}
