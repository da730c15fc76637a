import { badArgs, isRepository, notRepositoryError, onlyArgument, restoreFlags } from "@etcd-ts/cli";
import { command } from "../../context.ts";
import { restoreWords, runEtcdutl } from "../../etcdutl.ts";

/** The others apply only to a snapshot file. */
const repositoryFlags = () =>
  restoreFlags().filter((each) => !["skip-hash-check", "initial-memory-map-size"].includes(each.name()));

export const backupRestore = () =>
  command("restore", "[options] <repository>")
    .prints("report")
    .summary("Restore a point in time into a new data directory")
    .descriptionLines(
      "Runs etcdutl snapshot restore, and exits with its code. Does not contact",
      "the cluster. To restore keys into a running cluster, use revert --from.",
    )
    .examples(
      "etcdctl backup restore /backup/etcd --to-time='10m ago' --data-dir=restored.etcd",
      "etcdctl backup restore s3://backups/etcd --rev=1234 --identity=key.txt --dry-run",
    )
    .flags(...repositoryFlags())
    .completes("file")
    .run(async (context, args) => {
      const location = onlyArgument(args, "backup restore takes one repository: a directory or s3://BUCKET/FOLDER");
      if (!isRepository(location)) {
        throw notRepositoryError(
          location,
          `${location} is not a backup repository; restore a snapshot with etcdutl snapshot restore`,
        );
      }
      if (context.flags.bool("replace") && !context.flags.string("data-dir"))
        throw badArgs("--replace requires the member's --data-dir");
      context.prepare();
      await runEtcdutl(context, restoreWords(context, repositoryFlags()), [location]);
    });
