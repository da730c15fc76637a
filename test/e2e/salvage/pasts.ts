/**
 * Gives a member a random past. Its clients use few keys and values, so that entries of the WAL often resemble rows
 * that are older than the WAL.
 */
import fs from "node:fs";
import { type Client, connect, toText } from "@etcd-ts/client";
import { toBytes } from "@etcd-ts/client/internal";
import {
  AlarmAction,
  AlarmType,
  Compare,
  CompareTarget,
  KV,
  Maintenance,
  PutRequest,
  type RequestOp,
} from "@etcd-ts/client/wire";
import { expect } from "vitest";
import { launchAt, type MemberConfig } from "../harness/cluster.ts";
import { type Member, must } from "../harness/processes.ts";
import type { Random } from "../harness/traffic.ts";
import { describePair } from "./aged-member.ts";

const ALL_KEYS = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
const FLAGS = [
  "--backend-batch-interval=1h",
  "--unsafe-no-fsync",
  "--bcrypt-cost=4",
  "--heartbeat-interval=10",
  "--election-timeout=50",
];
const REFUSAL = /lease not found|lease already exists|space exceeded|future revision|compacted|key not found|denied/;

const putOf = (key: string, value: string, more: Partial<PutRequest> = {}) =>
  PutRequest.create({ key: toBytes(key), value: toBytes(value), ...more });
const operationOf = (value: PutRequest): RequestOp => ({ request: { kind: "requestPut", value } });
const mayBeRefused = (call: Promise<unknown>) => call.catch((error) => expect(String(error)).toMatch(REFUSAL));

/** One run of a member, from its start to its stop or kill. */
export class Life {
  readonly member: Member;
  readonly client: Client;
  readonly random: Random;

  private constructor(member: Member, client: Client, random: Random) {
    this.member = member;
    this.client = client;
    this.random = random;
  }

  static async begin(config: MemberConfig, random: Random): Promise<Life> {
    const member = await launchAt(config, [config], FLAGS);
    await member.ready();
    return new Life(member, await connect({ endpoints: [member.endpoint] }), random);
  }

  async [Symbol.asyncDispose]() {
    await this.client[Symbol.asyncDispose]();
    await this.member.kill();
  }

  async served() {
    const { kvs, header } = await this.client.call(KV.methods.range, ALL_KEYS);
    const state = new Map(kvs.map((pair) => [toText(pair.key), describePair(pair)]));
    return { kvs, state, revision: header?.revision ?? 0 };
  }

  commit = () => this.client.call(Maintenance.methods.hash, {});
  key = () => `/app/${this.random.below(8)}`;
  newValue = () => String(this.random.below(2 ** 30)).padEnd(300, "v");
  value = () => this.random.pick(["on", "no", this.newValue()]);
  lease = () => BigInt(1 + this.random.below(3));
  put = (put: PutRequest) => mayBeRefused(this.client.call(KV.methods.put, put));
  compact = (revision: number) => mayBeRefused(this.client.kv.compact(revision, { physical: true }));

  putIfAt(revision: number, put: PutRequest) {
    const targetUnion = { kind: "modRevision", value: revision } as const;
    const compare = [Compare.create({ key: put.key, target: CompareTarget.Mod, targetUnion })];
    return mayBeRefused(this.client.call(KV.methods.txn, { compare, success: [operationOf(put)] }));
  }

  /** Writes enough keys to fill many pages, and returns their prefix. */
  async fill(): Promise<string> {
    const prefix = `/batch/${this.random.below(2 ** 30)}/`;
    const success = Array.from({ length: 100 }, (_, i) => operationOf(putOf(prefix + i, this.newValue().repeat(3))));
    await this.client.call(KV.methods.txn, { success });
    await this.commit();
    return prefix;
  }
}

export const STEPS = {
  write: (life) => life.put(putOf(life.key(), life.newValue())),
  heartbeat: (life) => life.put(putOf(`/beat/${life.random.below(2)}`, "healthy")),
  repeat: (life) => life.put(putOf(life.key(), life.value())),
  touch: (life) => life.put(putOf(life.key(), "", { ignoreValue: true })),
  create: (life) => life.putIfAt(0, putOf(life.key(), life.value())),
  campaign: (life) => life.putIfAt(0, putOf(life.key(), life.value(), { lease: life.lease() })),
  register: (life) => life.put(putOf(life.key(), life.value(), { lease: life.lease() })),
  grant: (life) => mayBeRefused(life.client.lease.grant(36_000, { id: life.lease() })),
  revoke: (life) => mayBeRefused(life.client.lease.revoke(life.lease())),
  delete: (life) => life.client.kv.delete(life.key()),
  commit: (life) => life.commit(),
  fill: (life) => life.fill(),
  async swap(life) {
    const key = life.key();
    const { kvs, revision } = await life.served();
    const current = kvs.find((pair) => toText(pair.key) === key)?.modRevision ?? 0;
    await life.putIfAt(life.random.pick([current, current, life.random.below(revision)]), putOf(key, life.newValue()));
  },
  async createDefaults(life) {
    for (const name of ["a", "b", "c"]) await life.putIfAt(0, putOf(`/defaults/${name}`, name));
  },
  async compact(life) {
    await life.compact(Math.max(1, (await life.served()).revision + life.random.pick([0, 0, -3, 2])));
  },
  async deleteOldest(life) {
    const [oldest] = (await life.served()).kvs.toSorted((a, b) => a.modRevision - b.modRevision);
    await life.client.kv.delete(oldest ? toText(oldest.key).replace(/\w+$/, "") : "/", { prefix: true });
    await life.compact((await life.served()).revision);
  },
  async deleteNewest(life) {
    await life.client.kv.delete(await life.fill(), { prefix: true });
    await life.compact((await life.served()).revision);
  },
  async runOutOfSpace(life) {
    const { header } = await life.client.call(Maintenance.methods.status, {});
    const alarm = { memberId: header?.memberId ?? 0n, alarm: AlarmType.NoSpace };
    await life.client.call(Maintenance.methods.alarm, { ...alarm, action: AlarmAction.Activate });
    await life.put(putOf(life.key(), life.value()));
    await life.client.call(Maintenance.methods.alarm, { ...alarm, action: AlarmAction.Deactivate });
  },
  async writeWithoutPermission(life) {
    const as = (name: string) => connect({ endpoints: [life.member.endpoint], username: name, password: "pw" });
    await life.client.auth.enable();
    await using app = await as("app");
    await mayBeRefused(app.kv.put(life.key(), life.newValue()));
    await using root = await as("root");
    await root.auth.disable();
  },
} satisfies Record<string, (life: Life) => Promise<unknown>>;

export type Step = keyof typeof STEPS;

export async function addUsers({ client }: Life): Promise<void> {
  for (const name of ["root", "app"]) await client.auth.userAdd(name, "pw");
  await client.auth.roleAdd("root");
  await client.auth.userGrantRole("root", "root");
}

export async function restore(snapshot: string, config: MemberConfig, bin: string, flags: readonly string[]) {
  const { name, peerUrl, dataDir } = config;
  fs.rmSync(dataDir, { recursive: true });
  const cluster = [
    `--name=${name}`,
    `--initial-cluster=${name}=${peerUrl}`,
    `--initial-advertise-peer-urls=${peerUrl}`,
  ];
  await must("etcdutl", ["snapshot", "restore", snapshot, `--data-dir=${dataDir}`, ...cluster, ...flags], { bin });
}
