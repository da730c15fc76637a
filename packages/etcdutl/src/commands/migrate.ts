import { badArgs, flag } from "@etcd-ts/cli";
import { migrateEngine, migrateVersion, OfflineError, parseTargetVersion } from "@etcd-ts/server/storage";
import { parseBackend } from "../backend-flag.ts";
import { type CommandContext, command } from "../context.ts";
import { hex, printDoneOrPlan } from "../print.ts";
import { runJob } from "../run-job.ts";

export const migrate = () =>
  command("migrate")
    .group("Files of a stopped member", 6)
    .summary("Migrate a stopped member to another storage version or database format")
    .examples("etcdutl migrate --data-dir /var/lib/etcd --to bbolt")
    .flags(
      flag.string("data-dir", "data directory of a stopped member", { isPath: true, isRequired: true }),
      flag.bool("force", "set the storage version even if the migration fails; not recommended"),
      flag.string("target-version", "new storage version: 3.5, 3.6 or 3.7"),
      flag.string("to", "new database format: lmdb for etcd-ts, bbolt for the original etcd", {
        values: ["lmdb", "bbolt"],
      }),
      flag.string("wal-dir", "separate WAL directory", { isPath: true }),
      flag.bool("dry-run", "only print what would be done"),
    )
    .description(
      "--target-version changes the storage version of the database to 3.5, 3.6 or 3.7, like etcdutl 3.7.\n" +
        "--to converts the database between LMDB (etcd-ts) and bbolt (the original etcd). The old file is removed only\n" +
        "after the new one has been read back with the same hash. In both cases, the member keeps its log and its ID.",
    )
    .extra()
    .run(async (context) => {
      const { flags } = context;
      const hasVersion = flags.changed("target-version");
      const hasEngine = flags.changed("to");
      if (hasVersion && hasEngine) throw badArgs("--target-version and --to cannot be used together");
      if (hasEngine) await migrateToEngine(context);
      else if (hasVersion) await migrateToVersion(context);
      else throw badArgs("either --target-version or --to is required");
    });

const commonOptions = ({ flags, logger }: CommandContext) => ({
  dataDir: flags.string("data-dir"),
  walDir: flags.string("wal-dir"),
  isDryRun: flags.bool("dry-run"),
  logger,
});

const changeText = (result: { readonly isChanged: boolean; readonly from: string; readonly to: string }): string =>
  result.isChanged ? `from ${result.from} to ${result.to}` : `nothing: the database is already ${result.to}`;

async function migrateToVersion(context: CommandContext): Promise<void> {
  const { flags } = context;
  let target: ReturnType<typeof parseTargetVersion>;
  try {
    target = parseTargetVersion(flags.string("target-version"));
  } catch (error) {
    if (error instanceof OfflineError) throw badArgs(error.message);
    throw error;
  }
  const options = { ...commonOptions(context), target, force: flags.bool("force") };
  const result = await runJob(context, (job) => migrateVersion({ ...job, ...options }));
  printDoneOrPlan(context, result, [
    ["would migrate", changeText(result)],
    ["in", result.path],
  ]);
}

async function migrateToEngine(context: CommandContext): Promise<void> {
  const options = { ...commonOptions(context), to: parseBackend(context.flags.string("to")) };
  const { clusterId, memberId, ...rest } = await runJob(context, (job) => migrateEngine({ ...job, ...options }));
  printDoneOrPlan(context, { ...rest, clusterId: hex(clusterId), memberId: hex(memberId) }, [
    ["would migrate", changeText(rest)],
    ["into", rest.path],
    ["current bytes", String(rest.beforeBytes)],
    ["member", `${hex(memberId)} of cluster ${hex(clusterId)}, unchanged`],
  ]);
}
