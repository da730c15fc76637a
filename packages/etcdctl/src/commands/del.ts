import { badArgs, ERROR, exitSilently, type Flags, flag, type Output } from "@etcd-ts/cli";
import { type DeleteRangeRequest, type Init, KV } from "@etcd-ts/client/wire";
import { isConfirmed, shouldConfirm } from "../args/confirm.ts";
import { type CommandContext, type Connected, command } from "../context.ts";
import { keyCountText, type KeyRange, keyRange, rangeText, requireNotBoth, requireNoRangeFlag } from "../args/keys.ts";

const RANGE_WARNING =
  "In etcd v3.6, the operation will be suspended for a few seconds to provide the user time to verify range.\n";

export const del = () =>
  command("del", "[options] <key> [range_end]")
    .prints((flags) => (flags.bool("prev-kv") ? "result" : "report"))
    .group("Keys", 5)
    .suggestedFor("rm", "remove")
    .summary("Delete a key or a range of keys")
    .examples("etcdctl del foo", "etcdctl del --prefix /tmp/ --dry-run", "etcdctl del a c --range --prev-kv")
    .completes("key", "key")
    .takesRangeAt(0)
    .flags(
      flag.bool("prefix", "delete all keys that start with KEY"),
      flag.bool("prev-kv", "print the deleted key-value pairs"),
      flag.bool("from-key", "delete KEY and all keys after it, in byte order"),
      flag.bool("range", "suppress the warning about deleting a range"),
      flag.bool("yes", "on a terminal, delete a range without asking", { isExtra: true }),
      flag.bool("dry-run", "print the keys that would be deleted, without deleting them", { isExtra: true }),
    )
    .run(async (context, args) => {
      const { flags, io } = context;
      const request = deleteRequest(flags, args, io.err);
      if (flags.bool("dry-run")) {
        io.handOver?.();
        return await (await import("./del-preview.ts")).previewDeletion(context, request);
      }
      await using connected = await context.connect();
      const { client, printer, timeoutMs } = connected;
      const isRange = request.rangeEnd.length > 0;
      if (isRange && shouldConfirm(context)) await confirmDeletion(context, connected, request);
      printer.print("del", await client.call(KV.methods.deleteRange, request, { timeoutMs }));
    });

/**
 * Returns the request for the arguments and flags of `del`.
 * @param err receives a warning if a range is deleted without --range
 * @throws ExitError
 */
export function deleteRequest(flags: Flags, args: readonly string[], err: Output): KeyRange & Init<DeleteRangeRequest> {
  const [key, end] = args;
  if (key === undefined || args.length > 2) {
    throw badArgs("del command needs one argument as key and an optional argument as range_end");
  }
  const prefix = flags.bool("prefix");
  const fromKey = flags.bool("from-key");
  requireNotBoth(prefix, fromKey, "`--prefix` and `--from-key`");
  if (end !== undefined) {
    requireNoRangeFlag(prefix || fromKey);
    if (!flags.bool("range")) err.write(RANGE_WARNING);
  }
  return { ...keyRange(key, end, prefix, fromKey), prevKv: flags.bool("prev-kv") };
}

/** @throws ExitError if the user declines */
async function confirmDeletion(context: CommandContext, { client, timeoutMs }: Connected, range: KeyRange) {
  const { key, rangeEnd } = range;
  const { count } = await client.call(KV.methods.range, { key, rangeEnd, countOnly: true }, { timeoutMs });
  if (count === 0 || (await isConfirmed(context, `Delete ${keyCountText(count)} ${rangeText(range)}?`))) return;
  context.io.err.write("Nothing was deleted.\n");
  throw exitSilently(ERROR, "nothing was deleted");
}
