import { badArgs, flag, isRepository, momentFlags, onlyArgument, revisionFlag } from "@etcd-ts/cli";
import { command } from "../../context.ts";
import { givenFlags, runEtcdutl } from "../../etcdutl.ts";

/** Those of `etcdutl snapshot restore` that apply to a repository. Its defaults count. */
export const restoreFlags = () => [
  revisionFlag("restore this revision (default: the latest)"),
  ...momentFlags(),
  flag.string("data-dir", "data directory to create (default: NAME.etcd)", { isPath: true }),
  flag.string("wal-dir", "separate WAL directory", { isPath: true }),
  flag.string("backend", "database format: bbolt (default) for any etcd, lmdb for etcd-ts only"),
  flag.string("name", "name of this member (default: default)"),
  flag.string("initial-cluster", "members of the new cluster: NAME=URL, comma separated"),
  flag.string("initial-cluster-token", "token that distinguishes the new cluster from others"),
  flag.string("initial-advertise-peer-urls", "peer URLs of this member"),
  flag.uint64("bump-revision", "increase the latest revision by this much"),
  flag.bool("mark-compacted", "mark revisions before the bumped revision as compacted; requires --bump-revision"),
  flag.bool("compact", "leave out the history: keep only the current value of each key"),
  flag.int64("quota-backend-bytes", "quota of the restored members, to warn if the database exceeds it"),
  flag.bool("all", "restore every member of --initial-cluster, each into a subdirectory of --data-dir"),
  flag.bool("print-commands", "with --all, restore nothing and print the command to run on each machine"),
  flag.bool("dry-run", "print what would be done"),
];

export const backupRestore = () =>
  command("restore", "[options] <repository>")
    .summary("Restore a point in time into a new data directory")
    .descriptionLines(
      "Runs etcdutl snapshot restore, and exits with its code. Does not contact",
      "the cluster. To restore keys into a running cluster, use revert --from.",
    )
    .examples(
      "etcdctl backup restore /backup/etcd --to-time='10m ago' --data-dir=restored.etcd",
      "etcdctl backup restore s3://backups/etcd --rev=1234 --identity=key.txt --dry-run",
    )
    .flags(...restoreFlags())
    .completes("file")
    .run(async (context, args) => {
      const location = onlyArgument(args, "backup restore takes one repository: a directory or s3://BUCKET/FOLDER");
      if (!isRepository(location)) {
        throw badArgs(`${location} is not a backup repository; restore a snapshot with etcdutl snapshot restore`);
      }
      context.prepare();
      await runEtcdutl(context, ["snapshot", "restore", ...givenFlags(context, restoreFlags())], [location]);
    });
