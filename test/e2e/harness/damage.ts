/**
 * Damages the database of a member of three while a second fault happens. Writes must succeed whenever a majority runs
 * and one of them has a sound database. No member may serve a wrong value, lose a write, raise an alarm or diverge,
 * and the membership must not change.
 */
import fs from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "@etcd-ts/client";
import { CompareTarget, KV } from "@etcd-ts/client/wire";
import type { Random } from "../../../packages/server/src/lib/random.ts";
import { SeededRandom } from "../../../packages/server/src/lib/testing/seeded-random.ts";
import { databaseOf, flipByte } from "./flips.ts";
import { httpGet, must, ourBin, repoRoot, until } from "./processes.ts";
import { firstBins, STARTS, type Start, startAs } from "./starts.ts";
import { type ClusterOptions, type Slot, TestCluster, threeOfOurs } from "./test-cluster.ts";

export interface DamageOptions {
  readonly rounds: number;
  readonly seed: number;
  /** The first member must be one of ours. */
  readonly bins?: readonly string[] | undefined;
  readonly cluster?: Partial<ClusterOptions> | undefined;
  /** Takes these in turn, instead of random ones. */
  readonly faults?: readonly SecondFault[] | undefined;
  /** Whether the members take raft snapshots. Default: a random choice for each cluster. */
  readonly hasSnapshots?: boolean | undefined;
  /** Default: all in turn. */
  readonly starts?: readonly Start[] | undefined;
  print(line: string): void;
}

const ROUNDS_PER_CLUSTER = 5;
const QUOTA_BYTES = 4 * 1024 * 1024;
const BALANCE = "balance=1000";

/** Overwrites in place, so that a running member sees it too. Returns false if the file lacks the text. */
export function damageValue(member: Pick<Slot, "dataDir">): boolean {
  const content = fs.readFileSync(databaseOf(member), "latin1");
  const descriptor = fs.openSync(databaseOf(member), "r+");
  for (const { index } of content.matchAll(new RegExp(BALANCE, "g"))) fs.writeSync(descriptor, "balance=9000", index);
  fs.closeSync(descriptor);
  return content.includes(BALANCE);
}

/** Changes the value in a stopped member of ours so that its checksum is right: etcd's database has none. */
export async function diverge({ dataDir }: Slot): Promise<void> {
  await must("etcdutl", ["migrate", "--data-dir", dataDir, "--to", "bbolt"]);
  const bolt = path.join(dataDir, "member/snap/db");
  fs.writeFileSync(bolt, fs.readFileSync(bolt, "latin1").replaceAll(BALANCE, "balance=9000"), "latin1");
  await must("etcdutl", ["migrate", "--data-dir", dataDir, "--to", "lmdb"]);
  // Otherwise, its next start would find the difference.
  fs.rmSync(path.join(dataDir, "member/snap/db.lmdb.from-import"));
}

/** Makes a stopped member compare its hash, as if it had been killed after a rebuild. */
export const markUnverified = (slot: Slot): void => fs.writeFileSync(`${databaseOf(slot)}.unverified`, "");

/** While this file exists, a member with {@link tightDiskEnv} sees only 1 MB of free space. */
export const tightDiskFile = ({ dataDir }: Slot): string => `${dataDir}.tight`;

export const tightDiskEnv = async (slot: Slot): Promise<Record<string, string>> => ({
  NODE_OPTIONS: `--require=${path.join(repoRoot, "test/e2e/harness/tight-disk.cjs")}`,
  TIGHT_DISK_FILE: tightDiskFile(slot),
});

class Round {
  readonly cluster: TestCluster;
  readonly client: Client;
  readonly random: Random;
  readonly #written: string[];
  readonly victim: Slot;
  readonly a: Slot;
  readonly b: Slot;

  constructor(cluster: TestCluster, client: Client, random: Random, written: string[], victim?: Slot) {
    this.cluster = cluster;
    this.client = client;
    this.random = random;
    this.#written = written;
    const ours = cluster.slots.filter(({ bin }) => bin === ourBin);
    this.victim = victim ?? (ours[random.below(ours.length)] as Slot);
    const others = cluster.slots.filter((slot) => slot !== this.victim);
    [this.a, this.b] = (random.below(2) === 0 ? others : others.reverse()) as [Slot, Slot];
  }

  /** Repeats a call until it succeeds: one that meets a change of leader may get no answer. */
  persist<T>({ name, endpoint }: Slot, call: (options: { endpoint: string; timeoutMs: number }) => Promise<T>) {
    return until(`${name} answers`, () => call({ endpoint, timeoutMs: 2 * this.cluster.electionMs }), 60_000);
  }

  /** Each write has a key of its own, so that it can be repeated. */
  async write(via: Slot, count = 3): Promise<void> {
    const first = this.#written.length;
    const keys = Array.from({ length: count }, (_, i) => `written/${String(first + i).padStart(6, "0")}`);
    await Promise.all(keys.map((key) => this.persist(via, (options) => this.client.put(key, key, options))));
    this.#written.push(...keys);
  }

  /** Leaves the member stopped. */
  async damageStopped(slot: Slot): Promise<void> {
    await (this.random.below(2) === 0 ? slot.member?.stop() : slot.member?.kill());
    if (this.random.below(4) === 0 || !damageValue(slot)) flipByte(databaseOf(slot), this.random);
  }

  /** Damages a member that runs or is restarted. A running one finds out by a read, or by an entry from `via`. */
  async damage(slot: Slot, via: Slot): Promise<void> {
    const how = this.random.below(3);
    if (how === 0) {
      await this.damageStopped(slot);
      await this.cluster.launch(slot);
      return;
    }
    await until("the value is in the file", () => damageValue(slot));
    if (how === 1) await this.readBalance(slot);
    else {
      const key = Buffer.from("account");
      const compare = [
        { key, target: CompareTarget.Value, targetUnion: { kind: "value" as const, value: Buffer.from(BALANCE) } },
      ];
      const success = [{ request: { kind: "requestPut" as const, value: { key: Buffer.from("paid") } } }];
      const { succeeded } = await this.persist(via, (options) =>
        this.client.call(KV.methods.txn, { compare, success }, options),
      );
      if (!succeeded) throw new Error("a transaction saw a wrong value");
    }
  }

  /** The read may fail. */
  async readBalance({ name, endpoint }: Slot): Promise<void> {
    const request = { key: Buffer.from("account"), serializable: true };
    const answer = await this.client
      .call(KV.methods.range, request, { endpoint, timeoutMs: 200 })
      .catch(() => undefined);
    const value = answer?.kvs[0] && Buffer.from(answer.kvs[0].value).toString();
    if (value !== undefined && value !== BALANCE) throw new Error(`${name} served ${value}`);
  }

  /** Ends all faults, and checks every member. */
  async finish(): Promise<void> {
    const { client, cluster } = this;
    cluster.network.heal();
    for (const slot of cluster.slots) {
      fs.rmSync(tightDiskFile(slot), { force: true });
      if (typeof slot.member?.process.exitCode === "number") throw new Error(`${slot.name} has ended`);
      if (!slot.member?.isRunning) await cluster.launch(slot);
    }
    for (const slot of cluster.slots) {
      const { kvs } = await this.persist(slot, (options) =>
        client.call(KV.methods.range, { key: Buffer.from("account"), rangeEnd: Buffer.from("x") }, options),
      );
      await slot.member?.ready();
      const served = new Map(kvs.map(({ key, value }) => [Buffer.from(key).toString(), Buffer.from(value).toString()]));
      if (served.get("account") !== BALANCE) throw new Error(`${slot.name} served ${served.get("account")}`);
      const lost = this.#written.find((key) => served.get(key) !== key);
      if (lost) throw new Error(`${slot.name} has lost ${lost}`);
      const { members } = await this.persist(slot, (options) => client.cluster.memberList(options));
      const voters = members.flatMap(({ id, isLearner }) => (isLearner ? [] : [id])).sort();
      if (
        voters.join() !==
          cluster.slots
            .map(({ id }) => id)
            .sort()
            .join() ||
        members.length !== voters.length
      )
        throw new Error(`${slot.name} lists the members ${members.map(({ name }) => name)}`);
      // With an alarm, this would fail.
      await this.write(slot, 1);
    }
    await cluster.settledHash();
  }
}

const secondFaults = {
  /** The member repairs itself within its process, which still has the flags of its start. */
  async "no second fault"(round: Round) {
    const { victim, a } = round;
    const before = victim.member?.log.length;
    await until("the value is in the file", () => damageValue(victim));
    await until("the member is repaired", async () => {
      await round.readBalance(victim);
      return victim.member?.log.includes("renamed the damaged database", before);
    });
    await round.write(a);
  },
  /** The damaged member has the longest log, perhaps with a snapshot after the end of the other's. */
  async "the only sound member is behind"(round: Round) {
    const { cluster, victim, a, b, random } = round;
    await a.member?.stop();
    for (let i = 1 + random.below(3); i > 0; i--) await round.write(victim, 1 + random.below(40));
    await cluster.kill(b);
    await round.damageStopped(victim);
    await Promise.all([cluster.launch(a), cluster.launch(victim)]);
    await round.write(a);
  },
  /** The member finds the damage while it leads, when the other one needs a snapshot. */
  async "the leader owes a snapshot"(round: Round) {
    const { cluster, victim, a, b } = round;
    await a.member?.stop();
    for (let i = 0; i < 3; i++) await round.write(victim, 25);
    await cluster.kill(b);
    await until("the value is in the file", () => damageValue(victim));
    await cluster.launch(a);
    await round.write(victim);
    await round.readBalance(victim);
  },
  async "a member is down"(round: Round) {
    await round.cluster.kill(round.b);
    await round.damage(round.victim, round.a);
    await round.write(round.a);
  },
  async "a partition"(round: Round) {
    const { cluster, victim, a, b, random } = round;
    const names = cluster.slots.map(({ name }) => name);
    cluster.network.isolate((random.below(2) === 0 ? victim : b).name, names, random.below(2) === 0 ? "hold" : "reset");
    await round.damage(victim, a);
    await round.write(a);
    await round.readBalance(victim);
  },
  /** The member cannot be repaired, and the quorum needs it. */
  async "a full disk"(round: Round) {
    const { cluster, victim, a, b } = round;
    await round.damageStopped(victim);
    fs.writeFileSync(tightDiskFile(victim), "");
    await cluster.launch(victim);
    await round.write(a);
    await until("the member runs", () => httpGet(`http://${victim.endpoint}/livez`));
    await cluster.kill(b);
    await round.write(a, 40);
  },
  /** The member misses more than the quota, which the others have compacted. */
  async "a near quota"(round: Round) {
    const { client, victim, a } = round;
    await round.damageStopped(victim);
    for (let turn = 0; turn < 8; turn++) {
      const { modRevision } = await round.persist(a, (options) =>
        client.put("z", Buffer.alloc(600_000, turn), options),
      );
      const request = { revision: modRevision, physical: true };
      await client.call(KV.methods.compact, request, { endpoint: a.endpoint, timeoutMs: 60_000 });
      // etcd does not always reuse the freed pages in time, and would then raise the alarm itself.
      for (const { endpoint } of [a, round.b]) await client.maintenance.defragment({ endpoint, timeoutMs: 60_000 });
    }
    await round.persist(a, (options) => client.put("z", "", options));
  },
  async "a second damaged member"(round: Round) {
    const { victim, a, b } = round;
    await round.damage(victim, a);
    if (b.bin === ourBin) await round.damage(b, a);
    await round.write(a);
  },
  /** Neither of the other two is a majority, whichever leads. The diverged one is repaired once both others run. */
  async "a diverged member"(round: Round) {
    const { cluster, victim, a, b, random } = round;
    const [odd, sound] = a.bin === ourBin ? [a, b] : [b, a];
    if (odd.bin !== ourBin) return round.damage(victim, a);
    await odd.member?.stop();
    await diverge(odd);
    await cluster.restart(odd);
    await victim.member?.stop();
    await cluster.moveLeader(random.below(3) > 0 ? odd : sound);
    if (!damageValue(victim)) throw new Error("the value is not in the file");
    await cluster.launch(victim);
    await until("the member names the disagreement", async () =>
      (await httpGet(`http://${victim.endpoint}/health`)).includes("the other members disagree"),
    );
    await round.write(sound);
    await odd.member?.stop();
    await victim.member?.ready();
    await cluster.moveLeader(victim);
    markUnverified(odd);
    await cluster.launch(odd);
  },
  async "a kill during the repair"(round: Round) {
    const { cluster, victim, a, random } = round;
    await round.damageStopped(victim);
    for (let kills = 1 + random.below(2); kills > 0; kills--) {
      const member = await cluster.launch(victim);
      await until("the repair has begun", () => /repairing it|opened backend db/.test(member.log));
      await Promise.all([round.write(a), sleep(random.below(cluster.electionMs / 2)).then(() => cluster.kill(victim))]);
    }
  },
};

export type SecondFault = keyof typeof secondFaults;
export const SECOND_FAULTS = Object.keys(secondFaults) as SecondFault[];

/** A cluster's first round damages the member whose start was special, while that process still runs. */
export async function damageRounds(options: DamageOptions): Promise<void> {
  const { rounds, seed, faults, print, bins = threeOfOurs, starts = STARTS } = options;
  const counts = new Map<string, number>();
  for (let done = 0, clusterSeed = seed; done < rounds; clusterSeed++) {
    const random = new SeededRandom(clusterSeed);
    const start = starts[clusterSeed % starts.length] as Start;
    const hasSnapshots = options.hasSnapshots ?? random.below(4) > 0;
    await using cluster = await TestCluster.start({
      ...options.cluster,
      bins: firstBins(start, bins),
      hasProxies: true,
      flags: [
        `--quota-backend-bytes=${QUOTA_BYTES}`,
        "--strict-reconfig-check=false",
        ...(hasSnapshots ? ["--snapshot-count=20"] : []),
      ],
      // A variable, because a member may change its program, and etcd 3.5 lacks this flag.
      env: async (slot) => ({
        ...(await tightDiskEnv(slot)),
        ...(slot.bin === ourBin && { ETCD_EXPERIMENTAL_SNAPSHOT_CATCHUP_ENTRIES: "10" }),
      }),
    });
    const client = await cluster.client;
    const written: string[] = [];
    const first = new Round(cluster, client, random, written, cluster.slots[0]);
    await first.persist(first.a, (call) => client.put("account", BALANCE, call));
    await first.write(first.a, 30);
    const special = await startAs(start, cluster, bins);
    await first.finish();
    for (let i = 1; done < rounds && (faults || i <= ROUNDS_PER_CLUSTER); i++, done++) {
      const anyFault = i === 1 ? "no second fault" : (SECOND_FAULTS[random.below(SECOND_FAULTS.length)] as SecondFault);
      const fault = faults?.[done % faults.length] ?? anyFault;
      const round = new Round(cluster, client, random, written, i === 1 ? special : undefined);
      try {
        await secondFaults[fault](round);
        await round.finish();
      } catch (error) {
        const where = `seed ${clusterSeed}, ${start} cluster, round ${i}, ${round.victim.name} damaged, ${fault}`;
        throw new Error(`${where}: ${(error as Error).message} (${(error as Error).cause})\n${cluster.logs(40)}`, {
          cause: error,
        });
      }
      counts.set(fault, (counts.get(fault) ?? 0) + 1);
    }
    const summary = [...counts].map(([name, count]) => `${count} ${name}`).join(", ");
    print(`seed ${clusterSeed}, ${start} cluster, ${done} rounds: ${summary}`);
  }
}
