import { badArgs, encryptionFlag, flag } from "@etcd-ts/cli";
import { command } from "../../context.ts";
import { fromFlags } from "../../sources/flags.ts";

export const deletions = () =>
  command("deletions", "[options] [prefix]")
    .summary("List what was deleted and is still missing, with the command that restores it")
    .descriptionLines(
      "Lists the deletions whose keys are still missing or were replaced, newest",
      "first. One entry is one accident, however many revisions it took: a prefix,",
      "the keys that a script has deleted, a Kubernetes namespace, or a Helm",
      "release. Routine deletions are hidden: expired leases, short-lived keys such",
      "as locks, events, and Pods that their owner has replaced. The cluster has",
      "its history until the last compaction; a backup repository has more.",
    )
    .examples(
      "etcdctl deletions",
      "etcdctl deletions /config/ --from=/backup/etcd --since=2h",
      "etcdctl revert --deletion=1234",
    )
    .flags(
      flag.string("since", "omit deletions before this time: '2026-01-05 14:03' or '2h'", { needsValue: true }),
      flag.bool("all", "also list routine deletions, and those whose keys are back"),
      flag.uint("limit", "maximum number of entries; 0 means no limit", { default: "20" }),
      flag.int64("rev", "with --from, omit what has happened after this revision"),
      ...fromFlags(),
      flag.string("etcd-prefix", "the Kubernetes API server's --etcd-prefix (default: found among the keys)"),
      encryptionFlag(),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => {
      if (args.length > 1) throw badArgs("deletions takes at most one prefix");
      await (await import("./list.ts")).listDeletions(context, args[0] ?? "");
    });
