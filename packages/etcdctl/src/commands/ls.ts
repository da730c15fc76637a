import { badArgs, flag, openColors } from "@etcd-ts/cli";
import { lsFlags, lsOptions, printListing, restartIfCompacted } from "@etcd-ts/sources";
import { consistencyFlag, isSerializable } from "../args/consistency.ts";
import { prefixRange } from "../args/keys.ts";
import { command } from "../context.ts";
import { clusterKeys, noteUnreadable } from "../sources/cluster-keys.ts";
import { fromFlags, selectedSource } from "../sources/flags.ts";
import { openStored } from "../sources/stored.ts";

export const ls = () =>
  command("ls", "[options] [prefix]")
    .group("Keys", 2)
    .readsOnly()
    .summary("List the keys and folders under a prefix")
    .descriptionLines("A folder is a key prefix that ends with the separator. The keys in it are", "skipped, not read.")
    .examples(
      "etcdctl ls /",
      "etcdctl ls -l /config/",
      "etcdctl ls --tree --depth=2 /registry/",
      "etcdctl ls /config/ --from=backup.db",
    )
    .flags(
      ...lsFlags(),
      flag.int64("rev", "list the keys as they were at this revision"),
      consistencyFlag(),
      ...fromFlags(),
    )
    .completes("key")
    .extra()
    .run(async (context, [prefix = "", ...surplus]) => {
      const { flags, io } = context;
      if (surplus.length > 0) throw badArgs("ls takes at most one prefix");
      // A saved context or a variable may set the output format.
      context.savedContext();
      const selection = selectedSource(context);
      const options = lsOptions(flags, prefix, selection ? 0 : Math.max(flags.number("rev"), 0));
      const serializable = isSerializable(flags);
      const colors = await openColors(flags.string("color"), io.out.isTerminal, io.env);
      if (selection) {
        const scope = prefixRange(options.prefix);
        await using stored = await openStored(io, selection, {
          scope,
          use: "state",
          acceptsDamage: true,
          omitsValues: true,
        });
        return await printListing(stored, options, io, colors);
      }
      // A refusal is expected for a user who may read only some keys, so failed attempts are not logged.
      await using connected = await context.connect({ isProbe: true });
      const source = clusterKeys(flags, connected, { serializable });
      await restartIfCompacted(options.revision, () => printListing(source, options, io, colors));
      noteUnreadable(io, source);
    });
