import { badArgs, momentFlags, openColors, revisionFlag, walDirFlag } from "@etcd-ts/cli";
import { lsFlags, lsOptions, prefixSpan, printListing, memberSelectionOf } from "@etcd-ts/sources";
import { command } from "../context.ts";
import { withSource } from "../sources/open.ts";

export const ls = () =>
  command("ls", "<source> [prefix]")
    .group("Snapshots and backups", 2)
    .summary("List the keys and folders of a snapshot, a backup or a stopped member")
    .description("Prints what `etcdctl ls` prints for a cluster.")
    .examples(
      "etcdutl ls backup.db /",
      "etcdutl ls /var/lib/etcd /registry/ -l",
      "etcdutl ls /backups/prod /config/ --tree --to-time '10m ago'",
    )
    .completes("file")
    .extra()
    .flags(...lsFlags(), revisionFlag(), walDirFlag(), ...momentFlags())
    .run(async (context, [file, prefix = "", ...surplus]) => {
      const { flags, io } = context;
      if (file === undefined || surplus.length > 0) {
        throw badArgs("ls requires a file or data directory, and at most one prefix");
      }
      const options = lsOptions(flags, prefix);
      const colors = await openColors("auto", io.out.isTerminal, io.env);
      const needs = {
        scope: prefixSpan(options.prefix),
        use: "state",
        acceptsDamage: true,
        omitsValues: true,
      } as const;
      await withSource(context, memberSelectionOf(flags, file), needs, (source) =>
        printListing(source, options, io, colors),
      );
    });
