/**
 * Backs up three members with TLS and auth under seeded random writes, while the leader and the backup are killed. Then
 * restores random revisions, starts a server on each, and compares it with what the cluster had.
 *
 * ETCD_TS_RESTORES sets the number of restores, and ETCD_TS_SEED the seed.
 */
import fs from "node:fs";
import path from "node:path";
import { type Client, connect, deleteOp, putOp } from "@etcd-ts/client";
import { expect, it } from "vitest";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { Authority } from "../harness/certificates.ts";
import { freePort, Member, must, ourBin, realBin, temporaryFolder, until } from "../harness/processes.ts";
import { TestCluster } from "../harness/test-cluster.ts";
import { Backup, rangesOf, tools } from "./harness.ts";

const RESTORES = Number(process.env["ETCD_TS_RESTORES"] ?? 4);
const SEED = Number(process.env["ETCD_TS_SEED"] ?? 1);
const STEPS = Math.max(150, 12 * RESTORES);
const ROOT = { username: "root", password: "secret" };
const CALL = { timeoutMs: 10_000 };
/** A lease's ID is its time to live too, so that a restored lease shows whether that was recorded. */
const FIRST_LEASE = 1000n;

async function keysAt(client: Client, revision = 0): Promise<string[]> {
  const { kvs } = await client.kv.get("", { prefix: true, revision, ...CALL });
  const text = (bytes: Uint8Array) => Buffer.from(bytes).toString("hex");
  return kvs.map(
    (kv) => `${text(kv.key)}=${text(kv.value)} ${kv.createRevision} ${kv.modRevision} ${kv.version} ${kv.lease}`,
  );
}

class Workload {
  /** What the cluster had at each revision. */
  readonly states = new Map<number, string[]>();
  /** The revision that deleted the keys of each revoked lease. */
  readonly revoked = new Map<bigint, number>();
  revision = 1;
  readonly #client: Client;
  readonly #random: SeededRandom;
  readonly #leases: bigint[] = [];
  #granted = FIRST_LEASE;

  constructor(client: Client, random: SeededRandom) {
    this.#client = client;
    this.#random = random;
  }

  async step(): Promise<void> {
    // A write may fail, or succeed without an answer, while there is no leader.
    await this.#write().catch(() => {});
    const { header } = await until("the cluster answers", () => this.#client.kv.get("k", CALL));
    while (this.revision < header!.revision) {
      this.states.set(
        this.revision + 1,
        await until("the cluster answers", () => keysAt(this.#client, this.revision + 1)),
      );
      this.revision++;
    }
  }

  async #write(): Promise<void> {
    const random = this.#random;
    const { kv, lease: leases } = this.#client;
    const key = () => `/k/${random.below(4)}/${random.below(8)}`;
    const value = () => Buffer.from(Array.from({ length: random.below(20) }, () => random.below(256)));
    const choice = random.below(100);
    if (choice < 45) await kv.put(key(), value(), CALL);
    else if (choice < 60)
      await kv.txn().then(putOp("/t/a", value()), deleteOp(key()), putOp("/t/b", value())).commit(CALL);
    else if (choice < 70) await kv.delete(choice < 67 ? key() : `/k/${random.below(4)}/`, { prefix: true, ...CALL });
    else if (choice < 78 || this.#leases.length === 0) {
      const id = this.#granted++;
      await leases.grant(Number(id), { id, ...CALL });
      await kv.put(`/own/${id}`, "", { lease: id, ...CALL });
      this.#leases.push(id);
    } else if (choice < 95)
      await kv.put(key(), value(), { lease: this.#leases[random.below(this.#leases.length)], ...CALL });
    else {
      const id = this.#leases.shift()!;
      this.revoked.set(id, (await leases.revoke(id, CALL)).header!.revision);
    }
  }
}

const servers = [["ours", ourBin], ...(realBin ? [["the real etcd", realBin]] : [])] as [string, string][];

it.each(servers)(
  "restores of random revisions equal what a cluster of %s had",
  async (_name, bin) => {
    using folder = temporaryFolder("backup");
    const repository = path.join(folder.path, "repository");
    const authority = await Authority.create(folder.path);
    const { certFile, keyFile } = await authority.issue("member", "member");
    const tlsUrls: string[] = [];
    await using cluster = await TestCluster.start({
      bins: [bin, bin, bin],
      flags: ["--cert-file", certFile, "--key-file", keyFile, "--bcrypt-cost=4"],
      async flagsOf({ endpoint }) {
        tlsUrls.push(`https://127.0.0.1:${await freePort()}`);
        return ["--listen-client-urls", `http://${endpoint},${tlsUrls.at(-1)}`];
      },
    });
    const { auth } = await cluster.client;
    await auth.userAdd(ROOT.username, ROOT.password);
    await auth.userGrantRole(ROOT.username, "root");
    await auth.enable();
    await using client = await connect({ endpoints: cluster.slots.map(({ endpoint }) => endpoint), ...ROOT });
    const start = () =>
      new Backup([
        ...[repository, "--endpoints", tlsUrls.join(), "--cacert", authority.caFile, "--user=root:secret"],
        ...["--flush-interval=100ms", "--hash-interval=1s", "--base-interval=5s", "--dial-timeout=30s"],
      ]);
    const random = new SeededRandom(SEED);
    const workload = new Workload(client, random);
    let backup = start();
    try {
      await backup.logs("saved the base");
      for (let step = 1; step <= STEPS; step++) {
        await workload.step();
        if (step % 25 === 0) await backup.stores(repository, workload.revision);
        if (step % 50 === 0) await client.kv.compact(workload.revision - 3, CALL);
        if (step % 75 === 30) await backup.end("SIGKILL");
        if (step % 75 === 40) backup = start();
        if (step % 150 !== 60) continue;
        const { leader } = await until("a status", () => client.maintenance.status(CALL));
        const slot = cluster.slots.find(({ id }) => id === leader)!;
        await cluster.kill(slot);
        await cluster.launch(slot);
      }
      await backup.stores(repository, workload.revision);
      expect(await backup.end("SIGTERM"), backup.log).toBe(0);
    } finally {
      await backup.end("SIGKILL");
    }
    await Promise.all(cluster.slots.map((slot) => cluster.kill(slot)));

    const ranges = await rangesOf(repository);
    expect(ranges, backup.log).toMatchObject([{ firstRevision: 1, lastRevision: workload.revision }]);
    expect(await must("etcdctl", ["backup", "verify", repository], { bin: tools })).toMatch(
      /as the cluster had\nclean\n$/s,
    );
    for (let restore = 0; restore < RESTORES; restore++) {
      const revision = restore === 0 ? workload.revision : 2 + random.below(workload.revision - 1);
      const dataDir = path.join(folder.path, "restored");
      const args = ["snapshot", "restore", repository, `--to-revision=${revision}`, "--data-dir", dataDir];
      await must("etcdutl", args, { bin: tools });
      await using member = await Member.start({ dataDir, bin: realBin ?? bin });
      await using restored = await connect({ endpoints: member.endpoint, ...ROOT });
      const keys = workload.states.get(revision)!;
      expect(await keysAt(restored), `revision ${revision}`).toEqual(keys);
      expect((await restored.kv.get("k")).header?.revision).toBe(revision);
      // Every lease of the workload has a key from its grant to its revocation.
      const leases = [...new Set(keys.map((key) => BigInt(key.split(" ").at(-1)!)))].filter((id) => id !== 0n);
      const listed = (await restored.lease.list()).leases.map(({ id }) => id);
      expect(listed).toEqual(expect.arrayContaining(leases));
      expect(listed.filter((id) => (workload.revoked.get(id) ?? Number.POSITIVE_INFINITY) <= revision)).toEqual([]);
      for (const id of leases.filter((each) => !workload.revoked.has(each))) {
        expect((await restored.lease.timeToLive(id)).grantedTtl).toBe(Number(id));
      }
      await member.kill();
      fs.rmSync(dataDir, { recursive: true });
    }
  },
  1_200_000,
);
