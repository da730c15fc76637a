import { badArgs, flag, onlyArgument } from "@etcd-ts/cli";
import { saveSnapshot } from "@etcd-ts/server/storage";
import { command } from "../../context.ts";
import { printDone } from "../../print.ts";
import { runJob } from "../../run-job.ts";

export const snapshotSave = () =>
  command("save", "<filename>")
    .summary("Stores an etcd node backend snapshot to a given file")
    .flags(flag.string("data-dir", "Path to the data directory of a stopped member", { isPath: true, isExtra: true }))
    .description(
      "For a running server use `etcdctl snapshot save`; with --data-dir, reads the database of a stopped member.",
    )
    .completes("file")
    .deprecated("Use `etcdctl snapshot save` to download snapshot")
    .run(async (context, args) => {
      const { flags, logger } = context;
      const dataDir = flags.string("data-dir");
      if (dataDir === "") throw badArgs("In order to download snapshot use: `etcdctl snapshot save ...`");
      const snapshotPath = onlyArgument(args, "snapshot save requires exactly one argument");
      const saved = await runJob(context, (job) => saveSnapshot({ ...job, dataDir, snapshotPath, logger }));
      printDone(context, saved);
    });
