import { badArgs, encryptionFlag, flag } from "@etcd-ts/cli";
import { command } from "../../context.ts";
import { fromFlags } from "../../sources/flags.ts";

export const deletions = () =>
  command("deletions", "[options] [prefix]")
    .group("Backup and recovery", 3)
    .readsOnly()
    .summary("List what was deleted and is still missing, with the command that restores it")
    .descriptionLines(
      "Lists the keys that were deleted and are still missing or were replaced,",
      "newest first. One entry has the keys that were deleted together: a prefix,",
      "those of a script, a Kubernetes namespace, or a Helm release. Routine",
      "deletions are hidden: expired leases, short-lived keys such as locks, events,",
      "and Pods that their owner has replaced. Overwritten values are not searched.",
      "",
      "The cluster has its history until the last compaction. With --from, searches",
      "a snapshot or a backup, and also lists what that has and the cluster lacks.",
    )
    .examples(
      "etcdctl deletions",
      "etcdctl deletions --from=last-night.db",
      "etcdctl deletions /config/ --from=/backup/etcd --since=2h",
      "etcdctl revert --deletion=1234",
    )
    .flags(
      flag.string("since", "omit deletions before this time: '2026-01-05 14:03' or '2h'", { needsValue: true }),
      flag.bool("all", "also list routine deletions, and those whose keys are back"),
      flag.uint("limit", "maximum number of entries; 0 means no limit", { default: "20" }),
      flag.int64("rev", "with --from, omit what has happened after this revision"),
      ...fromFlags(),
      flag.bool("source-only", "with --from, do not compare the source with the cluster"),
      flag.string("etcd-prefix", "the Kubernetes API server's --etcd-prefix (default: found among the keys)"),
      encryptionFlag(),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => {
      if (args.length > 1) throw badArgs("deletions takes at most one prefix");
      await (await import("./list.ts")).listDeletions(context, args[0] ?? "");
    });
