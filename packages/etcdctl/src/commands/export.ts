import { badArgs, flag, startProgress } from "@etcd-ts/cli";
import { rangePages } from "@etcd-ts/client";
import { type KeyValue, Lease } from "@etcd-ts/client/wire";
import { type Connected, command, connectForBulk } from "../context.ts";
import { lineOf } from "../json-lines.ts";
import { countedKeys, keyRange } from "../keys.ts";
import { currentRevision, listKeys, listableRange } from "../listing.ts";
import { throttled } from "../throttle.ts";

export const exportKeys = () =>
  command("export", "[options] [key]")
    .summary("Write keys as JSON lines, for import")
    .description(
      [
        "Writes one JSON object per line to standard output, all from one revision.",
        'Keys and values are strings, or {"base64": "..."} if they are not UTF-8.',
        "Without a key, writes all keys.",
      ].join("\n"),
    )
    .examples(
      "etcdctl export > all.jsonl",
      "etcdctl export --prefix /config/ | gzip > config.jsonl.gz",
      "etcdctl export --prefix /config/ --rev=1234 > before.jsonl",
    )
    .flags(
      flag.bool("prefix", "select all keys that start with KEY"),
      flag.int64("rev", "export the keys of this revision"),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => {
      const { flags, io } = context;
      const [key = "", ...surplus] = args;
      if (surplus.length > 0) throw badArgs("export takes at most one key or, with --prefix, one prefix");
      const range = listableRange(keyRange(key, undefined, flags.bool("prefix") || key === "", false));
      await using connected = await connectForBulk(context);
      const client = throttled(connected.client, io.now);
      const { timeoutMs } = connected;
      const revision = flags.number("rev") || (await currentRevision(connected));
      const ttls = new Ttls(connected);
      const progress = await startProgress(io, "Exporting");
      let count = 0;
      try {
        for await (const { part } of listKeys(client, range, { revision, timeoutMs })) {
          for await (const { kvs } of rangePages(client, { ...part, revision }, { timeoutMs })) {
            await ttls.fetch(kvs);
            io.out.write(kvs.map((kv) => lineOf(kv, ttls.of(kv))).join(""));
            count += kvs.length;
            progress.update(`Exported ${countedKeys(count)}`);
          }
        }
      } finally {
        progress.stop();
      }
      io.err.write(`Exported ${countedKeys(count)} of revision ${revision}.\n`);
    });

/** Granted times to live by lease; 0 for leases that have ended. */
class Ttls {
  readonly #connected: Connected;
  readonly #byLease = new Map<bigint, number>();

  constructor(connected: Connected) {
    this.#connected = connected;
  }

  of({ lease }: KeyValue): number | undefined {
    return this.#byLease.get(lease) || undefined;
  }

  async fetch(kvs: readonly KeyValue[]): Promise<void> {
    const { client, timeoutMs } = this.#connected;
    const ids = new Set(kvs.map(({ lease }) => lease).filter((id) => id !== 0n && !this.#byLease.has(id)));
    const fetchOne = async (id: bigint): Promise<void> => {
      const { grantedTtl } = await client.call(Lease.methods.leaseTimeToLive, { id }, { timeoutMs });
      this.#byLease.set(id, grantedTtl);
    };
    await Promise.all([...ids].map(fetchOne));
  }
}
