import { flag, onlyArgument, readerFlags, storeFlag } from "@etcd-ts/cli";
import { command } from "../../context.ts";
import { givenFlags, runEtcdutl } from "../../etcdutl.ts";
import { PERIODS } from "./periods.ts";

const repositoryOf = (name: string, args: readonly string[]): string =>
  onlyArgument(args, `backup ${name} takes one repository: a directory or s3://BUCKET/FOLDER`);

export const backup = () =>
  command("backup", "<subcommand>")
    .summary("Back up every change, to restore any moment")
    .examples(
      "etcdctl backup run /backup/etcd",
      "etcdutl snapshot restore /backup/etcd --to-time='10m ago' --data-dir=d",
    )
    .extra()
    .subcommands(backupRun(), backupList(), backupVerify(), backupPrune());

const backupRun = () =>
  command("run", "[options] <repository>")
    .summary("Write snapshots and all changes to a repository")
    .descriptionLines(
      "Saves a base snapshot, then appends every change until it is stopped. It",
      "continues where an earlier run has ended. The repository is a directory or",
      "s3://BUCKET/FOLDER. With authentication, the user needs the role root.",
    )
    .examples("etcdctl backup run /backup/etcd", "etcdctl backup run s3://backups/etcd --recipient=age1... --once")
    .flags(
      flag.bool("once", "exit when the repository is up to date"),
      flag.duration("base-interval", "time between two base snapshots", { default: "24h" }),
      flag.duration("flush-interval", "time between two writes of changes", { default: "1s" }),
      flag.duration("hash-interval", "time between two records of the cluster's hashkv", { default: "5m" }),
      flag.strings("recipient", "encrypt a new repository for these age public keys"),
      flag.string("listen-metrics", "serve Prometheus metrics at HOST:PORT"),
      storeFlag(),
    )
    .completes("file")
    .run(async (context, args) => (await import("./run.ts")).runBackup(context, repositoryOf("run", args)));

const backupList = () =>
  command("list", "[options] <repository>")
    .summary("Show which times and revisions can be restored")
    .description("Reads only the names of the changes, so it needs no key; backup verify finds damaged content.")
    .examples("etcdctl backup list /backup/etcd", "etcdctl backup list s3://backups/etcd -w json")
    .flags(storeFlag())
    .completes("file")
    .run(async (context, args) => (await import("./list.ts")).listBackup(context, repositoryOf("list", args)));

const backupVerify = () =>
  command("verify", "[options] <repository>")
    .summary("Read everything, and compare restores with the cluster's hashes")
    .description("Runs etcdutl verify, and exits with its code.")
    .examples("etcdctl backup verify /backup/etcd")
    .flags(...readerFlags())
    .completes("file")
    .run(async (context, args) => {
      await runEtcdutl(context, ["verify", ...givenFlags(context, readerFlags())], [repositoryOf("verify", args)]);
    });

const backupPrune = () =>
  command("prune", "[options] <repository>")
    .summary("Remove old base snapshots and their changes")
    .descriptionLines(
      "Keeps each base that a --keep flag selects, with the changes up to the next",
      "base. The newest base is always kept. It may run beside backup run.",
    )
    .examples("etcdctl backup prune /backup/etcd --keep-daily=7 --keep-weekly=4 --dry-run")
    .flags(
      flag.uint("keep-last", "keep this many of the newest bases"),
      ...PERIODS.map(({ name, unit }) => flag.uint(`keep-${name}`, `keep the last base of this many ${unit}s`)),
      flag.string("keep-within", "keep every moment of this time before the newest one, such as 36h or 7d"),
      flag.bool("dry-run", "print what would be removed"),
      storeFlag(),
    )
    .completes("file")
    .run(async (context, args) => (await import("./prune.ts")).pruneBackup(context, repositoryOf("prune", args)));
