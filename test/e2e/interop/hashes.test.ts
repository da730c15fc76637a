/**
 * Applies random writes, leases, compactions and restores to one member of each kind, and compares their hashes after
 * each step. ETCD_TS_HASH_SEEDS sets the number of seeds, and ETCD_TS_SEED the first one.
 */
import fs from "node:fs";
import path from "node:path";
import { type Client, connect } from "@etcd-ts/client";
import { KV, Lease, Maintenance } from "@etcd-ts/client/wire";
import { expect, test } from "vitest";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { snapshotHashKv } from "../../../packages/server/src/storage/index.ts";
import { freePort, Member, must, ourBin, realBin, temporaryFolder, until } from "../harness/processes.ts";

const FIRST_SEED = Number(process.env["ETCD_TS_SEED"] || 1);
const SEEDS = Array.from({ length: Number(process.env["ETCD_TS_HASH_SEEDS"] || 4) }, (_, i) => FIRST_SEED + i);
const STEPS_BETWEEN_RESTORES = 10;
const KEYS = ["a", "b", "c", "d\0", "long".repeat(600)].map((name) => Buffer.from(name));
const PATIENT = { timeoutMs: 60_000 };

/** Two clusters of one member each, which get the same requests. */
class Pair implements AsyncDisposable {
  readonly steps: string[] = [];
  readonly #folder = temporaryFolder("hashes");
  readonly #random: SeededRandom;
  /** etcd is the first. */
  #sides: { member: Member; client: Client }[] = [];
  #revision = 1;
  #compactRevision = 0;
  #leases: bigint[] = [];

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#random.below(choices.length)] as T;
  }

  #both<T>(call: (client: Client) => Promise<T>): Promise<T[]> {
    return Promise.all(this.#sides.map(({ client }) => call(client)));
  }

  async start(restored?: string): Promise<void> {
    await this.#stop();
    for (const [i, bin] of [realBin as string, ourBin].entries()) {
      const dataDir = path.join(this.#folder.path, `member-${i}`);
      fs.rmSync(dataDir, { recursive: true, force: true });
      if (restored) fs.cpSync(restored, dataDir, { recursive: true });
      const flags = ["--heartbeat-interval=20", "--election-timeout=100", "--unsafe-no-fsync"];
      const member = await Member.launch({ bin, dataDir, flags });
      // Reading the log costs much less than asking a member that is starting.
      await until("the member listens", () => !member.isRunning || member.log.includes("serving client traffic"));
      await member.ready();
      this.#sides.push({ member, client: await connect({ endpoints: [member.endpoint] }) });
    }
  }

  async change(): Promise<void> {
    const key = this.#pick(KEYS);
    const put = { key, value: Buffer.from(`${this.steps.length}`), lease: this.#pick([0n, ...this.#leases]) };
    const kind = this.#pick(["put", "put", "put", "txn", "delete", "clear", "grant", "revoke", "compact", "compact"]);
    this.steps.push(kind);
    if (kind === "put") await this.#both((client) => client.call(KV.methods.put, put, PATIENT));
    else if (kind === "txn") {
      const success = [
        { request: { kind: "requestPut", value: put } },
        { request: { kind: "requestDeleteRange", value: { key: this.#pick(KEYS.filter((other) => other !== key)) } } },
      ] as const;
      await this.#both((client) => client.call(KV.methods.txn, { success }, PATIENT));
    } else if (kind === "delete" || kind === "clear") {
      const range = kind === "delete" ? { key } : { key: Buffer.of(0), rangeEnd: Buffer.of(0) };
      await this.#both((client) => client.call(KV.methods.deleteRange, range, PATIENT));
    } else if (kind === "grant") {
      const id = BigInt(this.steps.length);
      this.#leases.push(id);
      await this.#both((client) => client.call(Lease.methods.leaseGrant, { id, ttl: 100_000 }, PATIENT));
    } else if (kind === "revoke") {
      const id = this.#leases.shift();
      if (id) await this.#both((client) => client.call(Lease.methods.leaseRevoke, { id }, PATIENT));
    } else if (this.#revision > this.#compactRevision) {
      const revision = this.#compactRevision + 1 + this.#random.below(this.#revision - this.#compactRevision);
      await this.#both((client) => client.call(KV.methods.compact, { revision, physical: true }, PATIENT));
    }
  }

  /** Restores a snapshot of either member with either tool, and starts both members on the result. */
  async restore(): Promise<void> {
    const source = this.#random.below(2);
    const bin = this.#pick([realBin as string, ourBin]);
    const bump = this.#pick([0, 1, 2, 1000, 1_000_000, 1_000_000_000]);
    this.steps.push(`restore(of ${source ? "ours" : "etcd"}, by ${bin === ourBin ? "ours" : "etcd"}, bump ${bump})`);
    const file = path.join(this.#folder.path, "snapshot.db");
    const { client } = this.#sides[source] as { client: Client };
    const pieces: Uint8Array[] = [];
    for await (const { blob } of client.serverStream(Maintenance.methods.snapshot, {})) pieces.push(Buffer.from(blob));
    fs.writeFileSync(file, Buffer.concat(pieces));
    const [expected] = await this.#hashesAt(0);
    expect(snapshotHashKv(file, 0).hash, `the snapshot after ${this.steps.join(" ")}`).toBe(expected?.hash);
    const dataDir = path.join(this.#folder.path, `restored-${this.steps.length}`);
    const peerUrl = `http://127.0.0.1:${await freePort()}`;
    const flags = [`--initial-cluster=default=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`];
    if (bump > 0) flags.push(`--bump-revision=${bump}`, "--mark-compacted");
    await must("etcdutl", ["snapshot", "restore", file, "--data-dir", dataDir, ...flags], { bin });
    await this.start(dataDir);
    // A member stores the hash of the next compaction only if this one has ended.
    const hasCompacted = () => this.#sides.every(({ member }) => member.log.includes("finished scheduled compaction"));
    if (bump > 0) await until("the restore's compaction has ended", hasCompacted);
  }

  #hashesAt(revision: number) {
    return this.#both(async (client) => {
      const { hash, compactRevision, header } = await client.call(Maintenance.methods.hashKv, { revision }, PATIENT);
      return { hash, compactRevision, revision: header?.revision ?? 0 };
    });
  }

  /** Compares the hashes of the newest revision, of the last compaction, and of a revision between them. */
  async compare(): Promise<void> {
    const [newest] = await this.#hashesAt(0);
    this.#revision = newest?.revision ?? 0;
    this.#compactRevision = Math.max(newest?.compactRevision ?? 0, 0);
    const between = this.#compactRevision + this.#random.below(this.#revision - this.#compactRevision + 1);
    for (const revision of [0, this.#compactRevision, between]) {
      const [expected, ours] = await this.#hashesAt(revision);
      expect(ours, `at revision ${revision}, after ${this.steps.join(" ")}`).toEqual(expected);
    }
  }

  async #stop(): Promise<void> {
    for (const { client, member } of this.#sides.splice(0)) {
      client.close();
      await member.kill();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#stop();
    this.#folder[Symbol.dispose]();
  }
}

test.skipIf(!realBin).concurrent.for(SEEDS)("our hashes equal etcd's after each step, seed %i", async (seed) => {
  await using pair = new Pair(seed);
  await pair.start();
  for (let restores = 0; ; restores++) {
    for (let step = 0; step < STEPS_BETWEEN_RESTORES; step++) {
      await pair.compare();
      await pair.change();
    }
    await pair.compare();
    if (restores === (seed % 4 === 0 ? 3 : 2)) break;
    await pair.restore();
  }
});
