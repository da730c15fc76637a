/** The attacked cluster: three members and the honest clients. The leader listens on every kind of port. */
import path from "node:path";
import { connect, putOp } from "@etcd-ts/client";
import { Lease, PermissionType } from "@etcd-ts/client/wire";
import { Authority } from "../harness/certificates.ts";
import { Inspector, inspectable } from "../harness/inspector.ts";
import { freePort, type Member } from "../harness/processes.ts";
import { type Slot, TestCluster, threeOfOurs } from "../harness/test-cluster.ts";
import { waitForRelease, type ResourceUsage, resourceUsageOf } from "../harness/resource-usage.ts";
import {
  BIG_KEY,
  Finding,
  HOSTILE_PREFIX,
  type Port,
  STORED_KEYS,
  STORED_LEASE,
  stored,
  type Target,
} from "./attacker.ts";
import { HONEST_PREFIX, HonestClients } from "./honest.ts";

const PASSWORD = "correct";
const OPERATIONS_PER_TRANSACTION = 128;
const RELEASE_LIMIT_MS = 60_000;
/** The member keeps at most SNAPSHOT_COUNT + CATCH_UP_ENTRIES log entries in memory. */
const SNAPSHOT_COUNT = 100;
const CATCH_UP_ENTRIES = 10;

export class Testbed implements AsyncDisposable {
  readonly target: Target;
  readonly honest: HonestClients;
  readonly #cluster: TestCluster;
  readonly #member: Member;
  readonly #inspector: Inspector;
  /** Resources held by the member before the first attack. */
  readonly #baseline: ResourceUsage;

  private constructor(
    cluster: TestCluster,
    target: Target,
    honest: HonestClients,
    inspector: Inspector,
    baseline: ResourceUsage,
  ) {
    this.#cluster = cluster;
    this.#member = cluster.slots[0]?.member as Member;
    this.target = target;
    this.honest = honest;
    this.#inspector = inspector;
    this.#baseline = baseline;
  }

  static async start(responseTimeoutMs: number): Promise<Testbed> {
    const ports: Port[] = [];
    const listen = async (role: Port["role"], plainPort: number): Promise<string[]> => {
      const tlsPort = await freePort();
      ports.push({ role, number: plainPort, isTls: false }, { role, number: tlsPort, isTls: true });
      return [`--listen-${role}-urls`, `http://127.0.0.1:${plainPort},https://127.0.0.1:${tlsPort}`];
    };
    const cluster = await TestCluster.start({
      bins: threeOfOurs,
      // Long timeouts prevent elections on a busy machine, because a leader change fails requests in flight.
      heartbeatMs: 1_000,
      electionMs: 10_000,
      env: async () => inspectable,
      // Only the first member gets these flags.
      flagsOf: async ({ clientPort, peerPort, dataDir }) => {
        if (ports.length > 0) return [];
        const authority = await Authority.create(path.dirname(dataDir));
        const { certFile, keyFile } = await authority.issue("server", "server");
        return [
          ...["--cert-file", certFile, "--key-file", keyFile, "--peer-cert-file", certFile, "--peer-key-file", keyFile],
          ...(await listen("client", clientPort)),
          ...(await listen("peer", peerPort)),
          ...(await listen("metrics", await freePort())),
          "--enable-pprof",
          ...["--snapshot-count", `${SNAPSHOT_COUNT}`],
          ...["--experimental-snapshot-catchup-entries", `${CATCH_UP_ENTRIES}`],
        ];
      },
    });
    try {
      const slot = cluster.slots[0] as Slot;
      const member = slot.member as Member;
      await cluster.moveLeader(slot);
      const tokens = await prepare(slot.endpoint);
      const honest = await HonestClients.start({ url: member.clientUrl, password: PASSWORD, responseTimeoutMs });
      const inspector = await Inspector.open(member);
      const baseline = await resourceUsageOf(member, inspector);
      return new Testbed(cluster, { ports, ...tokens, responseTimeoutMs }, honest, inspector, baseline);
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Throws a {@link Finding} unless the process is running and serves the honest clients. */
  async check(): Promise<void> {
    if (this.#member.isRunning && this.honest.problems.length === 0) {
      await this.honest
        .writeAndRead()
        .catch((error: Error) => this.honest.problems.push(`put and get: ${error.message}`));
    }
    if (!this.#member.isRunning) {
      const { exitCode, signalCode } = this.#member.process;
      const lastLine = this.#member.log.trimEnd().split("\n").at(-1)?.slice(0, 1_000);
      throw new Finding(`the process ended with ${exitCode ?? signalCode}: ${lastLine}`);
    }
    if (this.honest.problems.length > 0) throw new Finding(`honest clients: ${this.honest.problems.join("; ")}`);
  }

  /** Throws a {@link Finding} unless all resources held by the attackers are released. */
  async checkReleased(): Promise<ResourceUsage> {
    this.honest.isPaused = true;
    try {
      // Push the attackers' large entries out of the in-memory log, so that they do not look like a leak.
      for (let i = 0; i < SNAPSHOT_COUNT + CATCH_UP_ENTRIES; i++) await this.honest.writeAndRead();
      return await waitForRelease(this.#baseline, this.#member, this.#inspector, RELEASE_LIMIT_MS);
    } catch (error) {
      throw new Finding((error as Error).message);
    } finally {
      this.honest.isPaused = false;
    }
  }

  /** Stops the honest clients; throws a {@link Finding} unless they saw every write and all members agree. */
  async checkHistory(): Promise<void> {
    const problems = await this.honest.finish();
    if (problems.length > 0) throw new Finding(`honest clients: ${problems.join("; ")}`);
    const root = await connect({ endpoints: [this.#member.endpoint], username: "root", password: PASSWORD });
    await root.auth.disable();
    root.close();
    await this.#cluster.settledHash().catch((error: Error) => {
      throw new Finding(error.message);
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.honest[Symbol.dispose]();
    this.#inspector[Symbol.dispose]();
    await this.#cluster[Symbol.asyncDispose]();
  }
}

/** Stores the keys that attackers may only read, creates the users and enables authentication. */
async function prepare(endpoint: string): Promise<Pick<Target, "guestToken" | "rootToken">> {
  const client = await connect({ endpoints: [endpoint] });
  await client.call(Lease.methods.leaseGrant, { id: STORED_LEASE, ttl: 24 * 3600 });
  for (let n = 0; n < STORED_KEYS; n += OPERATIONS_PER_TRANSACTION) {
    const puts = Array.from({ length: OPERATIONS_PER_TRANSACTION }, (_, i) =>
      putOp(`${stored.key}${String(n + i).padStart(5, "0")}`, `${(n + i) * 7919}`.padEnd(100, "v"), {
        lease: STORED_LEASE,
      }),
    );
    await client.kv
      .txn()
      .then(...puts)
      .commit();
  }
  await client.kv.put(BIG_KEY, "v".repeat(60_000));
  for (const [name, prefix] of [
    ["root", ""],
    ["guest", HOSTILE_PREFIX],
    ["honest", HONEST_PREFIX],
  ] as const) {
    await client.auth.userAdd(name, PASSWORD);
    await client.auth.roleAdd(name);
    if (prefix !== "") await client.auth.roleGrantPermission(name, PermissionType.ReadWrite, prefix, { prefix: true });
    await client.auth.userGrantRole(name, name);
  }
  await client.auth.roleGrantPermission("guest", PermissionType.Read, stored.key, { prefix: true });
  await client.auth.enable();
  const [guest, root] = [
    await client.auth.authenticate("guest", PASSWORD),
    await client.auth.authenticate("root", PASSWORD),
  ];
  client.close();
  return { guestToken: guest.token, rootToken: root.token };
}
