import { badArgs, flag, openColors } from "@etcd-ts/cli";
import { lsFlags, lsOptions, printListing } from "@etcd-ts/sources";
import { consistencyFlag, isSerializable } from "../args/consistency.ts";
import { clusterSource, noteUnreadable } from "../browse/cluster-source.ts";
import { command } from "../context.ts";

export const ls = () =>
  command("ls", "[options] [prefix]")
    .summary("List the keys and folders under a prefix")
    .descriptionLines("A folder is the start of some keys, up to a separator. The keys in it are", "skipped, not read.")
    .examples("etcdctl ls /", "etcdctl ls -l /config/", "etcdctl ls --tree --depth=2 /registry/")
    .flags(...lsFlags(), flag.int64("rev", "list the keys as they were at this revision"), consistencyFlag())
    .completes("key")
    .extra()
    .run(async (context, [prefix = "", ...surplus]) => {
      const { flags, io } = context;
      if (surplus.length > 0) throw badArgs("ls takes at most one prefix");
      // A saved context or a variable may set the output format.
      context.savedContext();
      const options = lsOptions(flags, prefix, Math.max(flags.number("rev"), 0));
      const serializable = isSerializable(flags);
      // A refusal is expected for a user who may read only some keys, so failed attempts are not logged.
      await using connected = await context.connect({ isProbe: true });
      const source = clusterSource(flags, connected, { serializable });
      await printListing(source, options, io, await openColors(flags.string("color"), io.out.isTerminal, io.env));
      noteUnreadable(io, source);
    });
