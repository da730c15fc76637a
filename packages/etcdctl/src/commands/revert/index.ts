import { badArgs, ERROR, ExitError, encryptionFlag, flag, inGroup, onlyArgument } from "@etcd-ts/cli";
import { ALL_KEYS } from "@etcd-ts/sources";
import { keyRange, listableRange, requireNotBoth } from "../../args/keys.ts";
import { changeFlags, changeOptions, connectForChanges } from "../../changes/index.ts";
import { type Connected, type CtlClient, command } from "../../context.ts";
import { fromFlags, selectedSource } from "../../sources/flags.ts";
import { storedSources } from "./stored-sources.ts";

export const revert = () =>
  command("revert", "[options] [key]")
    .summary("Restore keys to an earlier revision")
    .descriptionLines(
      "Restores changed and deleted keys to their values at --rev, and deletes",
      "keys that were created since. Does not overwrite keys that others change",
      "meanwhile. After an interruption, run the same command again. Revisions",
      "are available until they are compacted; all values are read before the",
      "first write. With --from, the keys come from a snapshot or a backup",
      "repository, however long ago the cluster has compacted them.",
      "",
      "--deletion restores the keys of one entry of etcdctl deletions. KEY is then",
      "the prefix that was searched, if any.",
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
      "etcdctl revert /config/app --rev=1234 --dry-run",
      "etcdctl revert --prefix /config/ --rev=1234 --keep-existing",
      "etcdctl revert --prefix /config/ --from=/backup/etcd --to-time='1h ago'",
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
        flag.uint("deletion", "restore the entry of etcdctl deletions that begins at this revision", {
          isSingle: true,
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
        flag.strings("exclude", "leave out these Kubernetes objects, KIND or KIND/NAME, with what they own"),
        flag.strings(
          "replace",
          "also write these although they exist: keys, folders that end with /, KIND or KIND/NAME",
        ),
        flag.string("undo", "delete the objects that a run created at these revisions, as that run prints them", {
          isSingle: true,
        }),
      ),
      ...inGroup(
        "Kubernetes",
        flag.string("etcd-prefix", "the API server's --etcd-prefix (default: found in the cluster)"),
        encryptionFlag(),
        flag.bool("skip-checks", "write the keys as they were, without the checks and the order of Kubernetes objects"),
      ),
      ...inGroup("Writing", ...changeFlags("detach", "grant")),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => {
      const { flags, io } = context;
      const [needsChecks] = (
        ["deletion", "namespace", "object", "undo", "exclude", "encryption-config"] as const
      ).filter((name) => flags.changed(name));
      requireNotBoth(flags.bool("skip-checks"), needsChecks !== undefined, `--skip-checks and --${needsChecks}`);
      const kubernetes = await (await import("./kubernetes.ts")).kubernetesOptions({
        prefix: flags.changed("etcd-prefix") ? flags.string("etcd-prefix") : undefined,
        excluded: flags.list("exclude"),
        encryptionConfig: flags.string("encryption-config"),
        report: (line) => io.err.write(`${line}\n`),
      });
      const isDeletion = flags.changed("deletion");
      const replaced = flags.list("replace");
      const needsDeletion = (["since", "routine"] as const).find((name) => flags.isTyped(name));
      if (needsDeletion && !isDeletion) throw badArgs(`--${needsDeletion} requires --deletion`);
      if (isDeletion)
        return await (await import("./deletion.ts")).runRevertDeletion(context, args, { ...kubernetes, replaced });
      if (replaced.length > 0 && !flags.changed("namespace") && !flags.changed("object"))
        throw badArgs("--replace requires --deletion, --namespace or --object");
      const isRescue = (["namespace", "object", "undo"] as const).some((name) => flags.changed(name));
      if (isRescue && (args.length > 0 || flags.bool("prefix"))) {
        throw badArgs("--namespace, --object and --undo take no key");
      }
      const key = isRescue ? "" : onlyArgument(args, "revert takes one key or, with --prefix, one prefix");
      if (flags.changed("rev") && flags.number("rev") <= 0) throw badArgs("--rev must be a positive revision number");
      const selection = selectedSource(context);
      if (!selection && !isRescue && !flags.changed("rev"))
        throw new ExitError(ERROR, 'required flag(s) "rev" not set');
      if (!selection && flags.string("ended-leases") === "grant") throw badArgs("--ended-leases=grant requires --from");
      const changes = changeOptions(context, { mayAsk: selection?.location !== "-" });
      const revision = selection ? 0 : flags.number("rev");
      await using stored = storedSources(io, selection);
      if (!isRescue) {
        const span = listableRange(keyRange(key, undefined, flags.bool("prefix"), false));
        const openSource = stored.opener({ scope: span, use: "state" });
        const checks = flags.bool("skip-checks") ? undefined : kubernetes;
        await using connected = await connectForChanges(context, changes);
        const { revertKeys } = await import("./keys.ts");
        return await revertKeys(context, connected, { span, openSource, revision, kubernetes: checks, changes });
      }
      const namespace = flags.string("namespace");
      if (flags.changed("namespace") && !/^[a-z\d][a-z\d-]*$/.test(namespace)) {
        throw badArgs("--namespace takes a name of lower-case letters, digits and hyphens");
      }
      if (flags.changed("undo")) {
        const [other] = (["from", "rev", "object", "exclude", "replace"] as const).filter((name) =>
          flags.changed(name),
        );
        requireNotBoth(true, other !== undefined, `--undo and --${other}`);
        const { undoRescue } = await import("./undo.ts");
        return await undoRescue(context, { ...kubernetes, namespace, revisions: flags.string("undo"), changes });
      }
      const { parseObjectName } = await import("@etcd-ts/kubernetes");
      const name = flags.changed("object") ? flags.string("object") : undefined;
      const object = name === undefined ? undefined : parseObjectName(name, { flag: "object", needsName: true });
      const isGiven = flags.changed("rev") || (selection?.revision ?? selection?.time) !== undefined;
      // A deletion is found with a watch.
      await using connected = await connectForChanges({ ...context, connect: context.connectFully }, changes);
      await (await import("./rescue.ts")).rescue(context, connected as Connected<CtlClient>, {
        ...kubernetes,
        namespace,
        object,
        replaced,
        openSource: stored.opener({ scope: ALL_KEYS, use: "history" }),
        revision: isGiven ? revision : undefined,
        changes,
      });
    });
