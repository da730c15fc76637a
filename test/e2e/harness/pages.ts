/** Accounts for every page of a stopped member's database, and has a load that strains LMDB's list of free pages. */
import fs from "node:fs";
import { connect } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import type { Random } from "../../../packages/server/src/lib/random.ts";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { countLmdbPages } from "../../../packages/server/src/storage/testing/count-pages.ts";
import { databaseOf } from "./flips.ts";
import { ourBin } from "./processes.ts";
import { stalledDownload } from "./raw-grpc.ts";
import { type ClusterOptions, type Slot, TestCluster } from "./test-cluster.ts";

export class PageLedger {
  readonly #problems: string[] = [];
  readonly #totals = { stops: 0, used: 0, free: 0, lost: 0, lostMax: 0, bytesMax: 0 };

  /** Checks the file of a member whose process has ended. The real etcd has none. */
  add(slot: Pick<Slot, "name" | "dataDir">): void {
    const file = databaseOf(slot);
    if (!fs.existsSync(file)) return;
    const totals = this.#totals;
    totals.stops++;
    totals.bytesMax = Math.max(totals.bytesMax, fs.statSync(file).size);
    try {
      const counts = countLmdbPages(file);
      for (const kind of ["used", "free", "lost"] as const) totals[kind] += counts[kind];
      totals.lostMax = Math.max(totals.lostMax, counts.lost);
    } catch (error) {
      this.#problems.push(`stop ${totals.stops}, of ${slot.name}: ${(error as Error).message}`);
    }
  }

  /** Prints the sums of all stops. Throws if a page was used or listed twice, or damaged. */
  settle(print: (line: string) => void): void {
    const { stops, used, free, lost, lostMax, bytesMax } = this.#totals;
    if (this.#problems.length > 0) throw new Error(this.#problems.join("\n"));
    if (stops === 0) return;
    print(
      `pages at ${stops} stops: ${used} in use, ${free} free, ${lost} lost (at most ${lostMax} in one file); ` +
        `largest file ${Math.round(bytesMax / 1e6)} MB`,
    );
  }
}

export interface ChurnOptions {
  readonly rounds: number;
  readonly seed: number;
  /** Size of the values that are written first. */
  readonly megabytes: number;
  readonly cluster?: Partial<ClusterOptions> | undefined;
  print(line: string): void;
}

const CALL = { timeoutMs: 600_000 };
const STEPS_PER_ROUND = 30;
const TXN_OPERATIONS_MAX = 128;
const TXN_BYTES = 500_000;

/** Most values fit into a leaf, some take a few pages, and a few need a long run of free pages. */
function valueBytes(random: Random): number {
  const kind = random.below(200);
  if (kind === 0) return random.below(600_000);
  return random.below(kind < 60 ? 20_000 : 1500);
}

/** Each round writes, deletes and compacts beside stalled downloads. It then stops or kills the lone member. */
export async function pageChurn({ rounds, seed, megabytes, print, ...options }: ChurnOptions): Promise<void> {
  print(`seed ${seed}`);
  const random = new SeededRandom(seed);
  const flags = [`--quota-backend-bytes=${8 * 2 ** 30}`, "--backend-batch-interval=1ms", "--snapshot-count=100"];
  await using cluster = await TestCluster.start({ ...options.cluster, bins: [ourBin], flags });
  const [slot] = cluster.slots as [Slot];
  let client = await connect({ endpoints: slot.endpoint });
  let keys = 0;
  let revision = 0;
  const keyOf = (n: number): Buffer => Buffer.from(`key/${String(n).padStart(9, "0")}/${"k".repeat(n % 300)}`);
  const write = async (count: number, nextKey: () => number): Promise<number> => {
    const values = new Map<number, Buffer>();
    let bytes = 0;
    for (let i = 0; i < count && bytes < TXN_BYTES; i++) {
      const value = Buffer.alloc(valueBytes(random), revision);
      values.set(nextKey(), value);
      bytes += value.length;
    }
    const success = [...values].map(([n, value]) => ({
      request: { kind: "requestPut" as const, value: { key: keyOf(n), value } },
    }));
    revision = (await client.call(KV.methods.txn, { success }, CALL)).header?.revision ?? 0;
    return bytes;
  };
  const hash = async (at: number): Promise<number> => (await client.maintenance.hashKv({ ...CALL, revision: at })).hash;
  const churn = async (): Promise<void> => {
    let download: Disposable | undefined;
    for (let step = 0; step < STEPS_PER_ROUND; step++) {
      if (random.below(step === 0 ? 2 : 10) === 0) {
        download?.[Symbol.dispose]();
        download = download ? undefined : await stalledDownload(`http://${slot.endpoint}`);
      }
      if (random.below(10) === 0) {
        const first = random.below(keys);
        const rangeEnd = keyOf(first + random.below(Math.ceil(keys / 20)));
        await client.call(KV.methods.deleteRange, { key: keyOf(first), rangeEnd }, CALL);
      }
      const among = random.below(2) === 0 ? 30 : keys;
      for (let i = random.below(4); i >= 0; i--)
        await write(1 + random.below(TXN_OPERATIONS_MAX), () => random.below(among));
      if (random.below(6) === 0) await client.call(KV.methods.compact, { revision, physical: true }, CALL);
    }
    download?.[Symbol.dispose]();
    // The hash of a compaction's own revision is not read from the file.
    await write(1, () => 0);
  };
  try {
    for (let bytes = 0; bytes <= megabytes * 1e6;) bytes += await write(TXN_OPERATIONS_MAX, () => keys++);
    for (let round = 1; round <= rounds; round++) {
      await churn();
      const before = { revision, hash: await hash(revision) };
      await write(TXN_OPERATIONS_MAX, () => random.below(keys));
      client.close();
      await (random.below(2) === 0 ? slot.member?.stop() : slot.member?.kill());
      await cluster.restart(slot);
      client = await connect({ endpoints: slot.endpoint });
      if ((await hash(before.revision)) !== before.hash)
        throw new Error(`the restart of round ${round} has changed the hash`);
    }
  } catch (error) {
    throw new Error(`${(error as Error).message}\n${cluster.logs()}`, { cause: error });
  } finally {
    client.close();
  }
}
