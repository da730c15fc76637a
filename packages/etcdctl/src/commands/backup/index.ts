import { badArgs, flag, longDuration, onlyArgument, readerFlags, storeFlag } from "@etcd-ts/cli";
import { command } from "../../context.ts";
import { givenFlags, runEtcdutl } from "../../etcdutl.ts";
import { keepFlags } from "./flags.ts";
import { reportPrinter } from "./format.ts";
import { backupRestore } from "./restore.ts";

const repositoryOf = (name: string, args: readonly string[]): string =>
  onlyArgument(args, `backup ${name} takes one repository: a directory or s3://BUCKET/FOLDER`);

export const backup = () =>
  command("backup", "<subcommand>")
    .group("Backup and recovery", 1)
    .summary("Back up every change, for point-in-time restore")
    .examples("etcdctl backup run /backup/etcd", "etcdctl backup restore /backup/etcd --to-time='10m ago' --data-dir=d")
    .extra()
    .subcommands(backupRun(), backupList(), backupStatus(), backupRestore(), backupVerify(), backupPrune());

const backupRun = () =>
  command("run", "[options] <repository>")
    .prints((flags) => (flags.bool("once") ? "report" : "log"))
    .readsOnly()
    .summary("Write snapshots and all changes to a repository")
    .descriptionLines(
      "Saves a base snapshot, then appends every change until it is stopped. It",
      "continues where an earlier run has ended. The repository is a directory or",
      "s3://BUCKET/FOLDER. With authentication, the user needs the role root.",
      "The --keep flags work as in backup prune. Without them, nothing is removed.",
      "Each flag except --once may be set by an environment variable, such as",
      "ETCDCTL_RECIPIENT.",
    )
    .examples("etcdctl backup run /backup/etcd", "etcdctl backup run s3://backups/etcd --recipient=age1... --once")
    .flags(
      flag.bool("once", "exit when the repository is up to date"),
      flag.bool("standby", "if another backup is writing, wait and take over when it is gone"),
      longDuration("base-interval", "time between two base snapshots", { default: "24h" }),
      longDuration("flush-interval", "time between two writes of changes", { default: "1s" }),
      longDuration("hash-interval", "time between two records of the cluster's hash, which backup verify uses", {
        default: "5m",
      }),
      flag.strings("recipient", "encrypt a new repository for these age public keys"),
      flag.string("listen-metrics", "serve Prometheus metrics at HOST:PORT"),
      longDuration("verify-interval", "time between two runs of backup verify (default: never)"),
      ...keepFlags(),
      ...readerFlags(),
    )
    .completes("file")
    .run(async (context, args) => (await import("./run.ts")).runBackup(context, repositoryOf("run", args)));

const backupList = () =>
  command("list", "[options] <repository>")
    .summary("Show which times and revisions can be restored")
    .description("Works without the private key, and does not check file contents. To check them, use backup verify.")
    .examples("etcdctl backup list /backup/etcd", "etcdctl backup list s3://backups/etcd -w json")
    .flags(storeFlag())
    .completes("file")
    .run(async (context, args) => (await import("./list.ts")).listBackup(context, repositoryOf("list", args)));

const backupStatus = () =>
  command("status", "[options] <repository>")
    .summary("Check that the backup has a recent restore point")
    .descriptionLines(
      "Prints one line. Exits with 1 if the newest restore point is too old or",
      "lacks a file, or if the last scheduled verification has failed. Works",
      "without the private key, and does not contact the cluster.",
    )
    .examples("etcdctl backup status /backup/etcd --max-age=5m")
    .flags(longDuration("max-age", "maximum age of the newest restore point", { default: "5m" }), storeFlag())
    .completes("file")
    .run(async (context, args) => {
      const { flags, io } = context;
      context.prepare();
      const maxAgeMs = flags.milliseconds("max-age");
      if (maxAgeMs <= 0) throw badArgs("--max-age must be positive");
      const place = { location: repositoryOf("status", args), s3Endpoint: flags.string("s3-endpoint") };
      await (await import("./status.ts")).printStatus(io, {
        ...place,
        maxAgeMs,
        printer: await reportPrinter(context),
      });
    });

const backupVerify = () =>
  command("verify", "[options] <repository>")
    .summary("Read everything, and compare restores with the cluster's hashes")
    .description("Runs etcdutl verify, and exits with its code.")
    .examples("etcdctl backup verify /backup/etcd")
    .flags(...readerFlags())
    .completes("file")
    .run(async (context, args) => {
      context.prepare();
      await runEtcdutl(context, ["verify", ...givenFlags(context, readerFlags())], [repositoryOf("verify", args)]);
    });

const backupPrune = () =>
  command("prune", "[options] <repository>")
    .prints("report")
    .summary("Remove old restore points")
    .descriptionLines(
      "Keeps each restore point that a --keep flag selects. --keep-daily and longer",
      "periods also keep all restore points of the last 24 hours. The newest restore",
      "point always stays. So does the last restore point of a cluster that was",
      "wiped, restored or replaced. The command may run beside backup run. It",
      "removes nothing while a restore is reading.",
    )
    .examples("etcdctl backup prune /backup/etcd --keep-daily=7 --keep-weekly=4 --dry-run")
    .flags(
      ...keepFlags(),
      flag.strings("drop-chain", "remove these chains entirely, even the last restore point of a replaced cluster"),
      flag.bool("dry-run", "print what would be removed"),
      storeFlag(),
    )
    .completes("file")
    .run(async (context, args) => (await import("./prune.ts")).pruneBackup(context, repositoryOf("prune", args)));
