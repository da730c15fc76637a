/**
 * The data set of tests and benchmarks that need a cluster as it is in production: values from 100 bytes to 1 MB, long
 * runs of small values followed by large ones (in the order of keys and of revisions), history, deletions, a compaction,
 * leases and lock traffic. A seed always gives the same keys and values. The order of concurrent writes may differ.
 */
import { createCipheriv, createHash } from "node:crypto";
import type { Client } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";

/** Every key of the data set is below this prefix. */
export const PRODUCTION_PREFIX = "/prod/";
/** Sizes of the database. */
export const PRODUCTION_BYTES = { small: 8e6, "100MB": 1e8, "1GB": 1e9 } as const;

interface Kind {
  readonly folder: string;
  /** Share of all bytes. */
  readonly share: number;
  readonly bytesMin: number;
  readonly bytesMax: number;
  readonly putsPerRevision: number;
  /** Random bytes, as with encryption at rest. Other values are text that gzip shrinks about fivefold. */
  readonly isEncrypted?: boolean;
  readonly isLeased?: boolean;
}

/** In the order of their keys. */
const KINDS: readonly Kind[] = [
  { folder: "config", share: 0.08, bytesMin: 100, bytesMax: 500, putsPerRevision: 50 },
  { folder: "dumps", share: 0.17, bytesMin: 200_000, bytesMax: 1_000_000, putsPerRevision: 1 },
  { folder: "events", share: 0.04, bytesMin: 500, bytesMax: 2_500, putsPerRevision: 20, isLeased: true },
  { folder: "pods", share: 0.5, bytesMin: 4_000, bytesMax: 6_000, putsPerRevision: 5 },
  { folder: "secrets", share: 0.21, bytesMin: 1_000, bytesMax: 100_000, putsPerRevision: 1, isEncrypted: true },
];
/** Share of the keys that each pass writes and deletes. The history is compacted before the last pass. */
const PASSES = [
  { written: 1, deleted: 0 },
  { written: 0.6, deleted: 0.03 },
  { written: 0.5, deleted: 0.02 },
] as const;
/** The size of etcd's database, as a multiple of the values that the first pass writes. */
const GROWTH = 1.9;
const LEASES = 20;
const LEASE_TTL_SECONDS = 86_400;
const REVISIONS_PER_LOCK = 2;
const CONCURRENT_WRITES = 8;
const POOL_BYTES = 4 * 2 ** 20;
const CALL = { timeoutMs: 120_000 } as const;

export interface ProductionOptions {
  /** About the size that etcd's database has afterwards. */
  readonly bytes: number;
  readonly seed?: number;
}

/** A value of `undefined` deletes the key. */
type Write = { readonly key: Buffer; readonly value: Buffer | undefined; readonly lease: bigint };

const leaseId = (number: number): bigint => 0x7000n + BigInt(number % LEASES);

/** Returns bytes that gzip cannot shrink. Equal labels give equal bytes. */
function noise(label: string, bytes: number): Buffer {
  const key = createHash("md5").update(label).digest();
  return createCipheriv("aes-128-ctr", key, Buffer.alloc(16)).update(Buffer.alloc(bytes));
}

function textPool(seed: number): Buffer {
  const ids = noise(`text ${seed}`, POOL_BYTES / 8).toString("hex");
  const lines = ids.match(/.{16}/g) ?? [];
  return Buffer.from(lines.map((id) => `{"f:status":{"f:conditions":{},"f:containerID":"${id}"}},`).join(""));
}

/** Yields the writes of one pass, a revision at a time. */
function* revisionsOf(pass: number, { bytes, seed = 1 }: ProductionOptions, text: Buffer): Generator<Write[]> {
  // The sizes are the same in every pass.
  const sizes = new SeededRandom(seed);
  const random = new SeededRandom(seed + pass + 1);
  const { written, deleted } = PASSES[pass] as (typeof PASSES)[number];
  for (const { folder, share, bytesMin, bytesMax, putsPerRevision, isEncrypted, isLeased } of KINDS) {
    const writes: Write[] = [];
    for (let i = 0, left = (share * bytes) / GROWTH; left > 0; i++) {
      const size = i === 0 ? bytesMax : bytesMin + sizes.below(bytesMax - bytesMin + 1);
      const key = Buffer.from(`${PRODUCTION_PREFIX}${folder}/team-${i % 50}/${folder}-${i}`);
      left -= key.length + size;
      const [choice, at] = [i === 0 ? 0 : random.fraction(), random.below(text.length - size)];
      if (choice >= written + deleted) continue;
      const value = () => (isEncrypted ? noise(`${seed} ${pass} ${i}`, size) : text.subarray(at, at + size));
      writes.push({ key, value: choice < written ? value() : undefined, lease: isLeased ? leaseId(i) : 0n });
      if (writes.length === putsPerRevision) yield writes.splice(0);
    }
    if (writes.length > 0) yield writes;
  }
}

/** Takes and releases a lock as etcd's recipe does: a key with a lease is created and deleted. */
export async function takeLock(client: Client, name: string, lease: bigint): Promise<void> {
  const key = Buffer.from(`${PRODUCTION_PREFIX}locks/${name}/${lease.toString(16)}`);
  await client.call(KV.methods.put, { key, lease }, CALL);
  await client.call(KV.methods.deleteRange, { key }, CALL);
}

function commit(client: Client, writes: readonly Write[]): Promise<unknown> {
  const success = writes.map(({ key, value, lease }) => ({
    request: value
      ? { kind: "requestPut" as const, value: { key, value, lease } }
      : { kind: "requestDeleteRange" as const, value: { key } },
  }));
  return client.call(KV.methods.txn, { success }, CALL);
}

/** Writes the data set. Returns the cluster's revision, and the revision up to which the history was compacted. */
export async function fillProduction(
  client: Client,
  options: ProductionOptions,
): Promise<{ readonly revision: number; readonly compactRevision: number }> {
  const text = textPool(options.seed ?? 1);
  const currentRevision = async (): Promise<number> =>
    (await client.call(KV.methods.range, { key: Uint8Array.of(0) }, CALL)).header?.revision ?? 0;
  for (let i = 0; i < LEASES; i++) await client.lease.grant(LEASE_TTL_SECONDS, { ...CALL, id: leaseId(i) });
  let compactRevision = 0;
  let count = 0;
  for (const pass of PASSES.keys()) {
    if (pass === PASSES.length - 1) {
      compactRevision = await currentRevision();
      await client.call(KV.methods.compact, { revision: compactRevision, physical: true }, CALL);
    }
    const revisions = revisionsOf(pass, options, text);
    const work = async (_: unknown, worker: number): Promise<void> => {
      for (const writes of revisions) {
        await commit(client, writes);
        if (++count % REVISIONS_PER_LOCK === 0) await takeLock(client, `job-${worker}`, leaseId(worker));
      }
    };
    await Promise.all(Array.from({ length: CONCURRENT_WRITES }, work));
  }
  return { revision: await currentRevision(), compactRevision };
}
