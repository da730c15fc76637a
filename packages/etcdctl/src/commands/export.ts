import { badArgs, exportLine, flag, HeldOutput, startProgress } from "@etcd-ts/cli";
import { rangePages } from "@etcd-ts/client";
import { type KeyValue, Lease } from "@etcd-ts/client/wire";
import { type CallClient, type Connected, command, connectForBulk } from "../context.ts";
import { kindOf, withConsequence } from "../errors.ts";
import { keyCountText, keyRange } from "../args/keys.ts";
import { currentHeader, listKeys, listableRange } from "../bulk/listing.ts";
import { explainedFailure } from "../failure/outage.ts";
import { Rate } from "../bulk/rate.ts";
import { throttled } from "../bulk/throttle.ts";

export const exportKeys = () =>
  command("export", "[options] [key]")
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
    )
    .flags(
      flag.bool("prefix", "select all keys that start with KEY"),
      flag.int64("rev", "export the keys of this revision"),
      flag.uint("rate", "keys to read per second, 0 for no limit, instead of pausing while others write"),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => {
      const { flags, io } = context;
      const [key = "", ...surplus] = args;
      if (surplus.length > 0) throw badArgs("export takes at most one key or, with --prefix, one prefix");
      const range = listableRange(keyRange(key, undefined, flags.bool("prefix") || key === "", false));
      await using connected = await connectForBulk(context);
      const rate = new Rate(flags.number("rate"));
      const { timeoutMs } = connected;
      const ttls = new Map<bigint, number>();
      const progress = await startProgress(io, "Exporting");
      const write = async (client: CallClient, mayStartAgain: boolean): Promise<void> => {
        using held = new HeldOutput(io.out);
        let revision = flags.number("rev");
        let count = 0;
        try {
          const header = await currentHeader(context, connected, range.key);
          revision ||= header.revision;
          for await (const { part } of listKeys({ ...connected, client }, range, revision)) {
            for await (const { kvs } of rangePages(client, { ...part, revision }, { timeoutMs })) {
              await rate.wait(kvs.length);
              await fetchTtls(connected, kvs, ttls);
              held.write(kvs.map((kv) => exportLine(kv, ttls.get(kv.lease) || undefined)).join(""));
              count += kvs.length;
              progress.update(`Read ${keyCountText(count)}`);
            }
          }
        } catch (error) {
          // The pauses have let a compaction overtake the export: read a new revision, at full speed.
          if (mayStartAgain && kindOf(error) === "Compacted") return await write(connected.client, false);
          const failure = await explainedFailure(connected, error);
          if (count === 0) throw failure;
          progress.stop();
          held.release();
          const advice = kindOf(error) === "Compacted" ? "; --rate=0 is faster" : "";
          throw withConsequence(failure, `the output is incomplete, with ${keyCountText(count)}${advice}`);
        }
        progress.stop();
        held.release();
        io.err.write(`Exported ${keyCountText(count)} of revision ${revision}.\n`);
      };
      const client = flags.changed("rate") ? connected.client : throttled(connected.client, io.now);
      await write(client, flags.number("rev") === 0 && flags.number("rate") === 0).finally(() => progress.stop());
    });

/** Stores the granted TTL of each key's lease in `ttls`; 0 for an expired or revoked lease. */
async function fetchTtls(
  { client, timeoutMs }: Connected,
  kvs: readonly KeyValue[],
  ttls: Map<bigint, number>,
): Promise<void> {
  const ids = new Set(kvs.map(({ lease }) => lease).filter((id) => id !== 0n && !ttls.has(id)));
  const fetchOne = async (id: bigint): Promise<void> => {
    const { grantedTtl } = await client.call(Lease.methods.leaseTimeToLive, { id }, { timeoutMs });
    ttls.set(id, grantedTtl);
  };
  await Promise.all([...ids].map(fetchOne));
}
