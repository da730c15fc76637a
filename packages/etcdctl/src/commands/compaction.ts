import { flag, onlyArgument, parseInt64, saturate } from "@etcd-ts/cli";
import { KV } from "@etcd-ts/client/wire";
import { command } from "../context.ts";

export const compaction = () =>
  command("compaction", "[options] <revision>")
    .group("Keys", 10)
    .summary("Compact history up to a revision")
    .examples("etcdctl compaction 1234", "etcdctl compaction --physical 1234")
    .flags(flag.bool("physical", "wait until the old revisions have been removed from disk"))
    .run(async (context, args) => {
      const text = onlyArgument(args, "compaction command needs 1 argument");
      const revision = parseInt64(text, 10);
      await using connected = await context.connect();
      const { client, timeoutMs } = connected;
      const request = { revision: saturate(revision), physical: context.flags.bool("physical") };
      await client.call(KV.methods.compact, request, { timeoutMs });
      context.io.out.write(`compacted revision ${revision}\n`);
    });
