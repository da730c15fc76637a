/**
 * Changes one byte of `db.lmdb` in a stopped member of three, starts it again, and compares everything that it serves
 * with a model and with the other members. The member must never end, and must be healthy again after each round.
 */
import fs from "node:fs";
import path from "node:path";
import type { Client } from "@etcd-ts/client";
import { KV, Lease, type PutResponse } from "@etcd-ts/client/wire";
import type { Random } from "../../../packages/server/src/lib/random.ts";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { LmdbFile, TreeCursor } from "../../../packages/server/src/storage/lmdb/walk.ts";
import { until } from "./processes.ts";
import { type ClusterOptions, type Slot, TestCluster, threeOfOurs } from "./test-cluster.ts";

export interface FlipOptions {
  readonly rounds: number;
  readonly seed: number;
  /** The first member is the one that gets damaged. */
  readonly bins?: readonly string[] | undefined;
  readonly cluster?: Partial<ClusterOptions> | undefined;
  print(line: string): void;
}

const KEYS = 120;
const ROUNDS_PER_COMPACTION = 10;
const CLUSTERS_MAX = 4;
const TIMEOUT = { timeoutMs: 10_000 };

export const databaseOf = ({ dataDir }: Pick<Slot, "dataDir">): string => path.join(dataDir, "member/snap/db.lmdb");

const pick = <T>(items: readonly T[], random: Random): T => items[random.below(items.length)] as T;

/** Returns the first byte and the length of each page that is in use. */
function usedPages(file: string): { at: number; bytes: number }[] {
  using lmdb = new LmdbFile(file);
  const { pageBytes, meta, tables } = lmdb;
  const pages = [0, 1].map((page) => ({ at: page * pageBytes, bytes: pageBytes }));
  const add = (page: number, count: number) => void pages.push({ at: page * pageBytes, bytes: count * pageBytes });
  for (const tree of [meta.free, meta.names, ...tables.values()]) {
    for (const rows = new TreeCursor(lmdb, tree, 0, "", add); rows.next(););
  }
  return pages;
}

/**
 * Most bytes of a file are never read, so this picks a page that is in use, and in it a byte of the header or one near
 * a byte that is not zero. Returns the offset.
 */
export function flipByte(file: string, random: Random): number {
  const content = fs.readFileSync(file);
  const { at, bytes } = pick(usedPages(file), random);
  const filled = [...content.subarray(at, at + bytes).entries()].flatMap(([i, byte]) => (byte === 0 ? [] : [i]));
  const offset = at + (random.below(8) === 0 ? random.below(32) : Math.max(0, pick(filled, random) - random.below(2)));
  const mask = random.below(2) === 0 ? 1 << random.below(8) : 1 + random.below(255);
  content.writeUInt8(content.readUInt8(offset) ^ mask, offset);
  fs.writeFileSync(file, content);
  return offset;
}

/** Writes through a healthy member, and remembers the values. */
class Model {
  readonly values = new Map<string, string>();
  revision = 1;
  readonly #client: Client;
  readonly #random: Random;
  readonly #call: { readonly endpoint: string; readonly timeoutMs: number };

  constructor(client: Client, random: Random, { endpoint }: Slot) {
    this.#client = client;
    this.#random = random;
    this.#call = { endpoint, ...TIMEOUT };
  }

  /** Puts and deletions are idempotent, so they are repeated if the leader changes. */
  async write(count: number, lease: bigint): Promise<void> {
    const random = this.#random;
    for (let i = 0; i < count; i++) {
      const key = `key/${random.below(KEYS)}`;
      const value = random.below(8) === 0 ? undefined : `${this.revision};`.repeat(random.below(30) === 0 ? 900 : 5);
      const put = { key: Buffer.from(key), value: Buffer.from(value ?? ""), lease: random.below(4) === 0 ? lease : 0n };
      const { header } = await until<Pick<PutResponse, "header">>(`${key} is written`, () =>
        value === undefined
          ? this.#client.call(KV.methods.deleteRange, { key: put.key }, this.#call)
          : this.#client.call(KV.methods.put, put, this.#call),
      );
      this.revision = header?.revision ?? 0;
      if (value === undefined) this.values.delete(key);
      else this.values.set(key, value);
    }
  }
}

/** Returns what a member serves: the keys now and at an older revision, each key by itself, and a lease's keys. */
async function servedBy(client: Client, { endpoint }: Slot, revision: number, lease: bigint): Promise<string[]> {
  const call = { endpoint, ...TIMEOUT };
  const all = { key: Buffer.from("key/"), rangeEnd: Buffer.from("key0") };
  const singles = Array.from({ length: KEYS }, (_, i) => ({ key: Buffer.from(`key/${i}`) }));
  const lists = await Promise.all(
    [all, { ...all, revision }, ...singles].map((request) => client.call(KV.methods.range, request, call)),
  );
  const { keys: leased } = await client.call(Lease.methods.leaseTimeToLive, { id: lease, keys: true }, call);
  const pairs = lists.map(({ count, kvs }) =>
    [count, ...kvs.map((kv) => [text(kv.key), kv.modRevision, kv.version, kv.lease, text(kv.value)].join(" "))].join(),
  );
  return [...pairs, leased.map(text).sort().join()];
}

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");

const outcomes = {
  "rebuilding its index": "index rebuilt",
  "rewriting the database": "file rewritten",
  "rebuilding the database from the log": "repaired from the log",
  "repairing it from the leader": "repaired from the leader",
};

/** Returns the number of rounds by outcome. Long runs use several clusters at once, because rounds mostly wait. */
export async function byteFlips(options: FlipOptions): Promise<ReadonlyMap<string, number>> {
  const { rounds, seed, print } = options;
  print(`seed ${seed}`);
  const counts = new Map<string, number>();
  let done = 0;
  const count = (outcome: string): void => {
    counts.set(outcome, (counts.get(outcome) ?? 0) + 1);
    if (++done % 25 > 0 && done < rounds) return;
    print(`${done} flips: ${[...counts].map(([name, flips]) => `${flips} ${name}`).join(", ")}`);
  };
  const clusters = Math.min(CLUSTERS_MAX, Math.ceil(rounds / 50));
  const share = (i: number) => ({ ...options, seed: seed + i, rounds: Math.ceil((rounds - i) / clusters) });
  await Promise.all(Array.from({ length: clusters }, (_, i) => flipInCluster(share(i), count)));
  return counts;
}

async function flipInCluster(options: FlipOptions, count: (outcome: string) => void): Promise<void> {
  const { rounds, seed, bins = threeOfOurs } = options;
  const random = new SeededRandom(seed);
  await using cluster = await TestCluster.start({ ...options.cluster, bins, flags: ["--snapshot-count=200"] });
  const client = await cluster.client;
  const [victim, healthy] = cluster.slots as [Slot, Slot];
  const { id: lease } = await client.call(Lease.methods.leaseGrant, { ttl: 100_000 }, TIMEOUT);
  const model = new Model(client, new SeededRandom(~seed), healthy);
  await model.write(160, lease);
  for (let round = 1; round <= rounds; round++) {
    const before = model.revision;
    await (random.below(2) === 0 ? victim.member?.stop() : victim.member?.kill());
    const offset = flipByte(databaseOf(victim), random);
    await model.write(4, lease);
    const member = await cluster.launch(victim);
    try {
      // Not in each round: a write that meets the change of leader takes seconds.
      if (round % ROUNDS_PER_COMPACTION === 1)
        while (member.isRunning && !(await member.isHealthy())) await model.write(1, lease);
      await member.ready();
      const served = await until("the member answers", () => servedBy(client, victim, before, lease));
      const expected = await until("a healthy member answers", () => servedBy(client, healthy, before, lease));
      const wrong = served.findIndex((answer, i) => answer !== expected[i]);
      if (wrong >= 0) throw new Error(`it served ${served[wrong]} instead of ${expected[wrong]}`);
      for (const [key, value] of model.values) {
        if (!served[2 + Number(key.slice(4))]?.endsWith(` ${value}`))
          throw new Error(`the last write of ${key} is lost`);
      }
      await cluster.settledHash();
    } catch (error) {
      throw new Error(`seed ${seed}, round ${round}, byte ${offset}: ${(error as Error).message}\n${cluster.logs()}`, {
        cause: error,
      });
    }
    const outcome = Object.entries(outcomes).find(([line]) => member.log.includes(line))?.[1] ?? "without effect";
    count(outcome);
    if (round % ROUNDS_PER_COMPACTION === 0) {
      await client.call(KV.methods.compact, { revision: before }, { ...TIMEOUT, endpoint: healthy.endpoint });
    }
  }
}
