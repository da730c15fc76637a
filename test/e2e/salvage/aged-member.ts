/** The only member of a cluster after mixed traffic, with earlier images of its database and every state that it had. */
import { createHash } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { type Client, connect, toText } from "@etcd-ts/client";
import { toBytes } from "@etcd-ts/client/internal";
import {
  Compare,
  CompareTarget,
  DeleteRangeRequest,
  type KeyValue,
  KV,
  Maintenance,
  PutRequest,
  type RequestOp,
} from "@etcd-ts/client/wire";
import { allocateMembers, launchAt, type MemberConfig } from "../harness/cluster.ts";
import { type Member, must } from "../harness/processes.ts";
import { Random } from "../harness/traffic.ts";

/** For each key: its value's hash, revisions, version and lease. */
export type State = ReadonlyMap<string, string>;

export interface AgedMember {
  readonly dataDir: string;
  /** Path of the database within the data directory. */
  readonly database: string;
  /** The database at earlier times, the oldest first. The last one is the current file. */
  readonly images: readonly Buffer[];
  readonly states: ReadonlyMap<number, State>;
  readonly revision: number;
  readonly leases: readonly bigint[];
  /** The values that are older than the log, and that a database without checksums has. */
  readonly uncheckedValues: readonly Uint8Array[];
}

export interface AgeOptions {
  readonly bin: string;
  readonly folder: string;
  readonly seed: number;
  /** Whether the member comes from a snapshot, so that its oldest keys are in no log. */
  readonly isRestored: boolean;
  readonly steps: number;
}

export const describePair = ({ value, createRevision, modRevision, version, lease }: KeyValue): string =>
  `${createHash("sha1").update(value).digest("hex")} ${value.length} ${createRevision} ${modRevision} ${version} ${lease}`;

const VALUE_BYTES = [8, 100, 300, 900, 2500, 7000];

/** Writes as an API server does, and also as programs with locks, leases and plain puts do. */
class Traffic {
  readonly states = new Map<number, State>();
  revision = 0;
  readonly leases: bigint[] = [];
  readonly #client: Client;
  readonly #random: Random;
  #state = new Map<string, string>();
  #revisions = new Map<string, number>();
  #created = 0;

  constructor(client: Client, random: Random, created: number) {
    this.#client = client;
    this.#random = random;
    this.#created = created;
  }

  async observe(): Promise<void> {
    const all = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
    const changed = await this.#client.call(KV.methods.range, { ...all, minModRevision: this.revision + 1 });
    const state = new Map(this.#state);
    for (const pair of changed.kvs) {
      state.set(toText(pair.key), describePair(pair));
      this.#revisions.set(toText(pair.key), pair.modRevision);
    }
    if (state.size !== changed.count) {
      const { kvs } = await this.#client.call(KV.methods.range, { ...all, keysOnly: true });
      const existing = new Set(kvs.map(({ key }) => toText(key)));
      for (const key of state.keys()) if (!existing.has(key)) state.delete(key);
    }
    this.revision = changed.header?.revision ?? 0;
    this.#state = state;
    this.states.set(this.revision, state);
  }

  #put(key: string, more: Partial<PutRequest> = {}): RequestOp {
    // A repeated pattern lets a stored member be compressed.
    const pattern = Uint8Array.from({ length: 7 }, () => this.#random.below(256));
    const value = Buffer.alloc(this.#random.pick(VALUE_BYTES), pattern);
    return { request: { kind: "requestPut", value: PutRequest.create({ key: toBytes(key), value, ...more }) } };
  }

  #txn(key: string, seen: number, success: RequestOp[], failure: RequestOp[] = []) {
    const targetUnion = { kind: "modRevision", value: seen } as const;
    const compare = [Compare.create({ key: toBytes(key), target: CompareTarget.Mod, targetUnion })];
    return this.#client.call(KV.methods.txn, { compare, success, failure });
  }

  create(): Promise<unknown> {
    const key = `/registry/pods/n${this.#random.below(8)}/p${this.#created++}`;
    return this.#txn(key, 0, [this.#put(key)]);
  }

  async step(): Promise<void> {
    const [client, random] = [this.#client, this.#random];
    const key = random.pick([...this.#state.keys(), "/registry/none"]);
    const seen = this.#state.has(key) ? (this.#revisions.get(key) as number) : 0;
    const deletion = DeleteRangeRequest.create({ key: toBytes(key) });
    const plain = (): string => `/plain/${random.below(6)}/${random.below(6)}`;
    const lease = random.pick(this.leases);
    const choice = random.below(100);
    if (choice < 20) await this.create();
    else if (choice < 45) await this.#txn(key, seen, [this.#put(key)]);
    else if (choice < 50) await this.#txn(key, Math.max(0, seen - 1), [this.#put(key)]);
    else if (choice < 60) await this.#txn(key, seen, [{ request: { kind: "requestDeleteRange", value: deletion } }]);
    else if (choice < 68) await client.call(KV.methods.put, this.#put(plain()).request?.value as PutRequest);
    else if (choice < 73) await client.kv.put(`/same/${random.below(3)}`, "always the same");
    else if (choice < 77) await client.kv.delete(plain());
    else if (choice < 79) await client.kv.delete(`/plain/${random.below(6)}/`, { prefix: true });
    else if (choice < 85) {
      const puts = (name: string) => [0, 1, 2].map((i) => this.#put(`/batch/${name}${random.below(5)}/${i}`));
      await this.#txn(key, seen + random.below(2), puts("then"), puts("else"));
    } else if (choice < 90 || lease === undefined) this.leases.push((await client.lease.grant(3600)).id);
    else if (choice < 97) await this.#txn("/none", 0, [this.#put(`/leased/${random.below(30)}`, { lease })]);
    else await client.lease.revoke(this.leases.splice(this.leases.indexOf(lease), 1)[0] as bigint);
    await this.observe();
  }
}

async function start(config: MemberConfig): Promise<Member> {
  const member = await launchAt(config, [config], ["--snapshot-count=100", "--backend-batch-interval=1h"]);
  await member.ready();
  return member;
}

async function restoreOldKeys(config: MemberConfig, random: Random): Promise<void> {
  const snapshot = `${config.dataDir}.db`;
  await using first = await start(config);
  await using client = await connect({ endpoints: [first.endpoint] });
  const traffic = new Traffic(client, random, 1_000_000);
  for (let i = 0; i < 150; i++) await traffic.create();
  await must("etcdctl", ["--endpoints", first.endpoint, "snapshot", "save", snapshot]);
  await first.kill();
  fs.rmSync(config.dataDir, { recursive: true });
  const { name, peerUrl, dataDir } = config;
  const cluster = ["--name", name, "--initial-cluster", `${name}=${peerUrl}`, "--initial-advertise-peer-urls", peerUrl];
  await must("etcdutl", ["snapshot", "restore", snapshot, "--data-dir", dataDir, ...cluster]);
}

/** Cuts the preallocated zeros off the log, so that it is quickly copied. */
function trimLog(dataDir: string): void {
  const wal = path.join(dataDir, "member", "wal");
  for (const file of fs.readdirSync(wal).map((name) => path.join(wal, name))) {
    if (!file.endsWith(".wal")) fs.rmSync(file);
    else fs.truncateSync(file, (recordOffsets(fs.readFileSync(file)).at(-1) as number) + 4096);
  }
}

/** Returns the offsets of the records of a segment, and last that of their end. */
export function recordOffsets(segment: Buffer): number[] {
  const offsets = [0];
  for (let at = 0; at + 8 <= segment.length && segment.readUInt32LE(at) > 0; offsets.push(at)) {
    at += 8 + Math.ceil(segment.readUInt32LE(at) / 8) * 8;
  }
  return offsets;
}

export async function ageMember({ bin, folder, seed, isRestored, steps }: AgeOptions): Promise<AgedMember> {
  const random = new Random(seed);
  const [config] = (await allocateMembers(folder, [bin])) as [MemberConfig];
  const { dataDir } = config;
  if (isRestored) await restoreOldKeys(config, random);
  await using member = await start(config);
  await using client = await connect({ endpoints: [member.endpoint] });
  const database = ["member/snap/db.lmdb", "member/snap/db"].find((file) => fs.existsSync(path.join(dataDir, file)));
  const traffic = new Traffic(client, random, 0);
  const images: Buffer[] = [];
  const commit = async (): Promise<void> => {
    await client.call(Maintenance.methods.hash, {});
    images.push(fs.readFileSync(path.join(dataDir, database as string)));
  };
  const { kvs: restored } = await client.call(KV.methods.range, { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) });
  const uncheckedValues = database?.endsWith(".lmdb") ? [] : restored.map(({ value }) => value);
  await traffic.observe();
  // Most damage hits the pages of the last commits, so one compaction is among these.
  const compactions = [Math.floor(steps / 3), Math.floor((2 * steps) / 3), steps - 1 - random.below(30)];
  for (let step = 0; step < steps; step++) {
    await traffic.step();
    if (compactions.includes(step))
      await client.kv.compact(traffic.revision - random.pick([0, 5, 40]), { physical: true });
    if (random.below(step < steps - 40 ? 25 : 3) === 0) await commit();
  }
  await commit();
  await member.kill();
  trimLog(dataDir);
  const { states, revision, leases } = traffic;
  return { dataDir, database: database as string, images, states, revision, leases, uncheckedValues };
}
