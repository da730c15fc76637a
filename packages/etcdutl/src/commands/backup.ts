import { backendFlag, flag, report } from "@etcd-ts/cli";
import { backupDataDir, type PendingChown } from "@etcd-ts/server/storage";
import { chosenBackend } from "../backend-flag.ts";
import { chownAdvice } from "../chown-advice.ts";
import { command } from "../context.ts";
import { printDone } from "../print.ts";
import { runJob } from "../run-job.ts";

export const backup = () =>
  command("backup")
    .prints("report")
    .group("Snapshots and backups", 8)
    .summary("Copy a stopped member into a new cluster of one (legacy)")
    .examples("etcdutl backup --data-dir /var/lib/etcd --backup-dir /backup/copy --with-v3")
    .flags(
      flag.string("backup-dir", "directory to create", { isPath: true, isRequired: true }),
      flag.string("backup-wal-dir", "separate WAL directory to create", { isPath: true }),
      flag.string("data-dir", "data directory of a stopped member", { isPath: true, isRequired: true }),
      flag.string("wal-dir", "separate WAL directory of that member", { isPath: true }),
      flag.bool("with-v3", "copy the v3 keys too", { default: "true" }),
      backendFlag(),
    )
    .run(async (context) => {
      const { flags, logger } = context;
      const options = {
        dataDir: flags.string("data-dir"),
        walDir: flags.string("wal-dir"),
        backupDir: flags.string("backup-dir"),
        backupWalDir: flags.string("backup-wal-dir"),
        withV3: flags.bool("with-v3"),
        backend: chosenBackend(context),
      };
      // A copy of root's files belongs to root, as the original does.
      const onPendingChown = (pending: PendingChown) => pending.owner && report(context.io.err, chownAdvice(pending));
      await runJob(context, (job) => backupDataDir({ ...job, ...options, logger, onPendingChown }));
      printDone(context, options);
    });
