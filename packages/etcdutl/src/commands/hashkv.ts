import { flag, momentFlags, onlyArgument, walDirFlag } from "@etcd-ts/cli";
import { snapshotHashKv } from "@etcd-ts/server/storage";
import { walDirOf } from "@etcd-ts/sources";
import { command } from "../context.ts";
import { printAnswer, requireFormat } from "../print.ts";
import { restorePointOf, withDatabase } from "../snapshot-input.ts";

export const hashKv = () =>
  command("hashkv", "<filename>")
    .group("Snapshots and backups", 6)
    .summary("Print the hash of the keys and their history in a file")
    .examples("etcdutl hashkv backup.db --rev 1234")
    .flags(
      flag.uint("rev", "maximum revision to hash (default: latest revision)"),
      walDirFlag(),
      ...momentFlags("revision in a backup repository (default: the latest)"),
    )
    .description(
      "Reads a snapshot (- for standard input), a database of either format, or the data directory of a stopped member.\n" +
        "The hash equals that of `etcdctl endpoint hashkv`.",
    )
    .completes("file")
    .extra()
    .run(async (context, args) => {
      const file = onlyArgument(args, "hashkv requires exactly one argument");
      requireFormat(context);
      const { hash, hashRevision, compactRevision } = await withDatabase(
        context,
        { ...restorePointOf(context, file), walDir: walDirOf(context.flags, file) },
        { takesDataDir: true },
        (readable) => snapshotHashKv(readable, context.flags.number("rev")),
      );
      const row = [String(hash), String(hashRevision), String(compactRevision)];
      printAnswer(context, {
        simple: row.join(", "),
        json: { hash, hashRevision, compactRevision },
        fields: [
          ["Hash", hash],
          ["Hash revision", hashRevision],
          ["Compact revision", compactRevision],
        ],
        table: { header: ["HASH", "HASH REVISION", "COMPACT REVISION"], row },
        note: `The first number is the hash of the keys and their history up to revision ${hashRevision}. To compare with a member, run \`etcdctl endpoint hashkv --rev ${hashRevision}\`.`,
      });
    });
