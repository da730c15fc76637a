import { Rate, badArgs, flag, HeldOutput, startProgress } from "@etcd-ts/cli";
import { leasedKeys, prefixSpan, type StateSource, warnOfFolder, writeExportLines } from "@etcd-ts/sources";
import { keyCountText, keyRange, listableRange } from "../args/keys.ts";
import { currentHeader } from "../bulk/current-header.ts";
import { command, connectForBulk } from "../context.ts";
import { kindOf, withConsequence } from "../errors.ts";
import { explainedFailure } from "../failure/outage.ts";
import { memberKeys } from "../sources/cluster-keys.ts";
import { fromFlags, selectedSource } from "../sources/flags.ts";
import { openStored } from "../sources/stored.ts";

export const exportKeys = () =>
  command("export", "[options] [key]")
    .group("Backup and recovery", 5)
    .readsOnly()
    .longJob()
    .summary("Write keys as JSON lines, for import")
    .descriptionLines(
      "Writes one JSON object per line to standard output, all from one revision.",
      'Keys and values are strings, or {"base64": "..."} if they are not UTF-8.',
      "Without a key, writes all keys.",
    )
    .examples(
      "etcdctl export > all.jsonl",
      "etcdctl export --prefix /config/ | gzip > config.jsonl.gz",
      "etcdctl export --prefix /config/ --rev=1234 > before.jsonl",
      "etcdctl export --from=/backup/etcd --to-time='1h ago' > before.jsonl",
    )
    .flags(
      flag.bool("prefix", "select all keys that start with KEY"),
      flag.int64("rev", "export the keys of this revision"),
      flag.uint("rate", "keys to read per second, 0 for no limit, instead of pausing while others write"),
      ...fromFlags(),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => {
      const { flags, io } = context;
      const [key = "", ...surplus] = args;
      if (surplus.length > 0) throw badArgs("export takes at most one key or, with --prefix, one prefix");
      const isPrefix = flags.bool("prefix") || key === "";
      const range = listableRange(keyRange(key, undefined, isPrefix, false));
      const selection = selectedSource(context);
      const rate = new Rate(flags.number("rate"));
      let count = 0;
      const write = async (source: StateSource, wanted: number, out: Pick<HeldOutput, "write">): Promise<string> => {
        const progress = await startProgress(io, "Exporting");
        let revision = wanted;
        count = 0;
        try {
          for await (const page of leasedKeys(source, range, wanted)) {
            await rate.wait(page.keys.length);
            writeExportLines(page.keys, (text) => out.write(text));
            revision = page.revision;
            count += page.keys.length;
            progress.update(`Read ${keyCountText(count)}`);
          }
        } finally {
          progress.stop();
        }
        if (count === 0 && !isPrefix)
          await warnOfFolder(io.err, source, { key: range.key, verb: "export", revision: wanted });
        return `Exported ${keyCountText(count)} of revision ${revision}.\n`;
      };
      const incomplete = (error: unknown): unknown =>
        count === 0 ? error : withConsequence(error, `the output is incomplete, with ${keyCountText(count)}`);
      if (selection) {
        const scope = isPrefix ? range : prefixSpan(range.key);
        await using stored = await openStored(io, selection, { scope, use: "state", acceptsDamage: true });
        return io.err.write(
          await write(stored, 0, io.out).catch((error: unknown) => Promise.reject(incomplete(error))),
        );
      }
      await using connected = await connectForBulk(context, { refusesEmpty: true });
      const exportFromCluster = async (isThrottled: boolean, mayStartAgain: boolean): Promise<void> => {
        using held = new HeldOutput(io.out);
        let summary: string;
        try {
          const { revision } = await currentHeader(context, connected, range.key);
          const source = memberKeys(connected, { throttledBy: isThrottled ? io.now : undefined });
          summary = await write(source, flags.number("rev") || revision, held);
        } catch (error) {
          // The pauses have let a compaction overtake the export: read a new revision, at full speed.
          if (mayStartAgain && kindOf(error) === "Compacted") return await exportFromCluster(false, false);
          // `import` could not tell a part from the whole, so the held output is dropped.
          const failure = await explainedFailure(connected, error);
          const advice = kindOf(error) === "Compacted" ? "; --rate=0 is faster" : "";
          throw count === 0 ? failure : withConsequence(failure, `nothing was exported${advice}`);
        }
        held.release();
        io.err.write(summary);
      };
      await exportFromCluster(!flags.changed("rate"), flags.number("rev") === 0 && flags.number("rate") === 0);
    });
