import { badArgs, onlyArgument, type Report, report, restoreFlags, sentence, usesOwnWords } from "@etcd-ts/cli";
import { refuseKeptFolder, restoreSnapshot } from "@etcd-ts/server/storage";
import { chownFields, printChown } from "../../../chown-advice.ts";
import { command } from "../../../context.ts";
import { strayDataDir } from "../../../operand-advice.ts";
import { hex, isJson, printDoneOrPlan } from "../../../print.ts";
import type { RestoreFlags } from "../../../restore-command.ts";
import { runJob } from "../../../run-job.ts";
import { withDatabase } from "../../../snapshot-input.ts";
import { nextStep, RESTART_CLIENTS, refuseConflicts, restoreCommand, withAdvice } from "./advice.ts";
import { isElsewhere, printUnchecked, restoreAll } from "./all.ts";
import { withOwnMember } from "./any-machine.ts";
import { droppedJson, restoredJson } from "./json.ts";
import { droppedKeysOf, leasesReport } from "./leases.ts";
import { revisionLines } from "./revision.ts";
import { runningLogWarning } from "./places.ts";
import { type OldData, readOldData } from "./old-data.ts";
import { isPrintedCommand, type Options, type RestoreContext, readOptions } from "./options.ts";
import { leavesOutHistory } from "./plan.ts";
import { restoreInPlace } from "./replace.ts";
import { warnOfLogRoom } from "./size.ts";
import { planFor, type Restore, storageOptions } from "./source.ts";
import { answerStep, type SnapshotOpener } from "./steps.ts";
import { reportContent, warnOfLostMembers } from "./warning.ts";
import type { Chosen } from "../../../repository/moment.ts";
import { SALVAGED_FILE } from "../../../salvage-command.ts";
import { isCopiedDirectory, withCopiedDirectory } from "../copied-directory.ts";

export const snapshotRestore = () =>
  command("restore", "<filename> --data-dir {output dir} [options]")
    .summary("Restore a snapshot in place, or into a new data directory")
    .flags(...restoreFlags({ isOfEtcdutl: true }))
    .description(
      "With --replace, restores a stopped member in place, and keeps its old data. For several members, it prints a command for each.\n" +
        "With --all, creates a new data directory for each member of the cluster.\n" +
        "Both require --data-dir.\n" +
        "With neither, creates one data directory, as etcd's tool does. That directory must be missing or empty.\n" +
        "Unlike etcd's tool, it raises the revision of Kubernetes data in a cluster of one.\n" +
        "\n" +
        "To restore all members of a cluster over SSH, under systemd or kubeadm, use `etcdctl cluster restore`.\n" +
        "\n" +
        "The source is a snapshot, plain or packed, in a file, at s3://BUCKET/KEY or on standard input (-). It may also be a copy\n" +
        "of a data directory, or a repository of `etcdctl backup run`.",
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
      const options = readOptions(context, onlyArgument(args, "snapshot restore requires exactly one argument"));
      if (options.snapshotRevision !== undefined && options.mode !== "replace")
        throw badArgs("--snapshot-revision requires --replace");
      if (
        options.isForAnyMachine &&
        (options.mode !== "replace" || options.printsCommands === isPrintedCommand(options))
      )
        throw badArgs("--any-machine requires --replace and --print-commands, or the command that these have printed");
      if (options.dataDir !== "") refuseKeptFolder(options.dataDir);
      refuseConflicts(options);
      await restore({ ...context, options }).catch((error: unknown) => {
        throw withAdvice(options, error);
      });
    });

const EXECUTE = { single: restoreOne, all: restoreAll, replace: restoreInPlace };

/** The running etcd shows a --wal-dir that the command lacks. */
const oldDataOf = ({ io, options }: RestoreContext): Promise<OldData | undefined> =>
  readOldData(options).catch(async (error: unknown) => {
    report(io.err, await runningLogWarning(options));
    throw error;
  });

const printsForAll = ({ mode, printsCommands }: Options): boolean => mode === "all" && printsCommands;

async function restore(context: RestoreContext): Promise<void> {
  const { options } = context;
  if (printsForAll(options) && isElsewhere(options.snapshotName)) return printUnchecked(context);

  const old = options.mode === "replace" ? await oldDataOf(context) : undefined;
  const named = await withOwnMember(options, old);
  const open: SnapshotOpener = (use) =>
    withSource(context, async (file, point) => {
      const source = { file, point, old };
      return use({ ...context, ...source, options: named, plan: await planFor(named, source) });
    });

  const step = context.io.restoreStep;
  if (step && step.name !== "plan") return answerStep({ ...context, options: named }, step, { old, open });
  return open(EXECUTE[options.mode]);
}

function withSource(context: RestoreContext, execute: (file: string, point?: Chosen) => Promise<void>): Promise<void> {
  const { options } = context;
  const onlyPrints = printsForAll(options);
  const { snapshotName: source, dataDir, walDir } = options;
  if (isCopiedDirectory(source)) {
    const target = onlyPrints ? undefined : { dataDir, walDir };
    // Only --replace takes a --wal-dir that has files.
    const ofSalvaged = (changes: RestoreFlags): string =>
      restoreCommand({ ...options, snapshotName: SALVAGED_FILE }, options.mode === "replace" ? changes : {});
    return withCopiedDirectory(context, { source, target, restoreCommand: ofSalvaged }, execute);
  }
  const hashCheckedBy = options.skipHashCheck ? "nobody" : "caller";
  // A dry run prints the size of the whole snapshot.
  const dropsHistory = leavesOutHistory(options) && !options.isDryRun;
  const place = onlyPrints ? {} : { dataDir };
  return withDatabase(
    context,
    source,
    { ...place, hashCheckedBy, dropsHistory, needsHash: !options.skipHashCheck, checksOriginal: true, writes: true },
    execute,
  );
}

/** etcd's tool would have kept the revision. */
function chosenBumpRemark({ plan: { bump } }: Restore, revision: number): Report {
  if (bump.origin !== "the clock") return undefined;
  const [first, ...more] = revisionLines(bump, revision);
  const lines = [
    `This is Kubernetes data, so the new revision is ${first}${more.length === 0 ? "." : ""}`,
    ...more,
    "To keep the revision and the history, restore with --bump-revision 0.",
  ];
  return lines.map((line) => sentence(line));
}

async function restoreOne(context: Restore): Promise<void> {
  const { io, options } = context;
  const { isDryRun, snapshotName } = options;
  // The size that a dry run prints leaves out the hash only if that run checks it.
  const storage = {
    ...storageOptions(context),
    chownFields,
    ...(isDryRun && { skipHashCheck: options.skipHashCheck }),
  };
  const restored = await runJob(context, (job) => restoreSnapshot({ ...job, ...storage }));
  warnOfLostMembers(context);
  await reportContent(context, restored, isDryRun);
  warnOfLogRoom(context, restored);
  const leased = await droppedKeysOf(context, storage.facts);
  report(io.err, leasesReport(leased, isDryRun), chosenBumpRemark(context, restored.revision));

  const { pendingChown, clusterId, memberId, members } = restored;
  const json = { ...restoredJson(restored), ...droppedJson(leased.dropped) };
  const showsNextSteps = usesOwnWords(io) && !isDryRun && !isJson(context);
  if (showsNextSteps) report(io.err, nextStep(context, restored));
  else
    printDoneOrPlan(context, isDryRun ? { snapshot: snapshotName, ...json } : json, [
      ["would restore", `${snapshotName}, ${restored.sizeBytes} bytes, revision ${restored.revision}`],
      ["into", `${restored.database} (${restored.backend})`],
      ["log", restored.walDir],
      ["member", `${hex(memberId)} of cluster ${hex(clusterId)}`],
      ...members.map(({ id, name, peerUrls }) => ["  with", `${hex(id)} ${name} ${peerUrls.join(",")}`] as const),
    ]);
  printChown(context, pendingChown);
  if (showsNextSteps) report(io.err, sentence(RESTART_CLIENTS));
}
