import { encryptionFlag, flag, inGroup } from "@etcd-ts/cli";
import { changeFlags } from "../../changes/flags.ts";
import { command } from "../../context.ts";
import { fromFlags } from "../../sources/flags.ts";

export const revert = () =>
  command("revert", "[options] [key]")
    .prints("report")
    .group("Backup and recovery", 4)
    .longJob()
    .summary("Restore keys to an earlier revision")
    .descriptionLines(
      "Restores changed and deleted keys to their values at --rev, and deletes",
      "keys that were created since. Does not overwrite keys that others change",
      "meanwhile. After an interruption, run the same command again. Revisions",
      "are available until they are compacted; all values are read before the",
      "first write. With --from, the keys come from a snapshot or a backup",
      "repository, however long ago the cluster has compacted them. Keys that",
      "such a source lacks are deleted only with --delete, or after a typed yes.",
      "",
      "--deletion restores the keys of entries of etcdctl deletions, and --only a",
      "part of them. KEY is then the prefix that was searched, if any.",
      "",
      "--namespace and --object restore what is missing of a deleted Kubernetes",
      "namespace or object. Without --rev or --to-time, they restore the state",
      "just before the deletion. Kubernetes objects are checked first, and",
      "written in an order in which the controllers keep them.",
      "",
      "These three leave existing keys alone unless --replace names them. They end",
      "with a verdict that is read back from the cluster, and exit with 1 if",
      "something is not back.",
    )
    .examples(
      "etcdctl revert --deletion=1234",
      "etcdctl revert --deletion=1234,1240 --only=ns/shop",
      "etcdctl revert /config/app --rev=1234 --dry-run",
      "etcdctl revert --prefix /config/ --rev=1234 --keep-existing",
      "etcdctl revert --prefix /config/ --from=/backup/etcd --to-time='1h ago' --delete",
      "etcdctl revert --namespace shop --from=/backup/etcd --dry-run",
      "etcdctl revert --namespace shop --object deployment/web",
    )
    .flags(
      ...inGroup(
        "Source",
        flag.int64("rev", "the revision to restore; required for a key without --from"),
        ...fromFlags("read the keys from this snapshot or backup repository"),
      ),
      ...inGroup(
        "Selection",
        flag.bool("prefix", "select all keys that start with KEY"),
        flag.strings("deletion", "restore these entries of etcdctl deletions, each named by its first revision", {
          needsValue: true,
        }),
        flag.strings("only", "with --deletion, restore only these: keys, folders that end with /, KIND or KIND/NAME", {
          needsValue: true,
        }),
        flag.bool("routine", "with --deletion, the entry is a routine one, which only deletions --all lists"),
        flag.string("since", "with --deletion, the --since with which a backup repository was searched", {
          needsValue: true,
        }),
        flag.string("namespace", "restore this Kubernetes namespace, or find --object in it", {
          isSingle: true,
          short: "n",
        }),
        flag.string("object", "restore the Kubernetes object KIND/NAME, with what it owned", { isSingle: true }),
        flag.strings(
          "exclude",
          "leave out these Kubernetes objects, KIND or KIND/NAME, with what they own or hold; with --deletion, also keys and folders",
        ),
        flag.strings(
          "replace",
          "also write these although they exist: keys, folders that end with /, KIND or KIND/NAME",
        ),
        flag.string("undo", "take back what a run wrote at these revisions, as that run prints them", {
          isSingle: true,
        }),
      ),
      ...inGroup(
        "Kubernetes",
        flag.string("etcd-prefix", "the API server's --etcd-prefix (default: found in the cluster)"),
        encryptionFlag(),
        flag.bool("skip-checks", "write the keys as they were, without the checks and the order of Kubernetes objects"),
      ),
      ...inGroup(
        "Writing",
        flag.bool("delete", "with --from, delete the keys that the source lacks"),
        ...changeFlags("detach", "grant"),
      ),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => await (await import("./run.ts")).runRevert(context, args));
