/**
 * A cluster of processes (our members, real ones, or both) that members can join and leave at run time. Every member
 * can be killed, paused, and restarted with the same ports and folder. With `hasProxies`, the links between members go
 * through a {@link Network}.
 */
import path from "node:path";
import { type Client, connect } from "@etcd-ts/client";
import type { Member as MemberRecord } from "@etcd-ts/client/wire";
import { Network } from "./network.ts";
import { freePort, httpRequest, Member, ourBin, temporaryFolder, until } from "./processes.ts";

export interface ClusterOptions {
  /** One entry per member: the folder of its programs. */
  readonly bins: readonly string[];
  readonly hasProxies?: boolean | undefined;
  readonly flags?: readonly string[] | undefined;
  /** Additional flags of one member; they override all others. */
  readonly flagsOf?: ((slot: Slot) => Promise<readonly string[]>) | undefined;
  readonly heartbeatMs?: number | undefined;
  readonly electionMs?: number | undefined;
  /** Environment variables of a member; called each time its process starts. */
  readonly env?: ((slot: Slot) => Promise<Record<string, string>>) | undefined;
  /** Called when the process of a member has ended, before anything else continues. */
  readonly onEnded?: ((slot: Slot) => void) | undefined;
}

/** A member's name, ports and folder, whether or not its process is running. */
export interface Slot {
  readonly name: string;
  bin: string;
  readonly clientPort: number;
  readonly peerPort: number;
  readonly peerUrl: string;
  readonly endpoint: string;
  readonly dataDir: string;
  member: Member | undefined;
  /** Arguments of the last start. */
  flags: readonly string[];
  id: bigint | undefined;
  isPaused: boolean;
}

/** Sends a request to a member's JSON gateway, without a gRPC client. */
async function postJson(endpoint: string, route: string, body: unknown): Promise<unknown> {
  const options = { method: "POST", agent: false } as const;
  const { status, text } = await httpRequest(`http://${endpoint}${route}`, options, JSON.stringify(body));
  if (status !== 200) throw new Error(`${route} on ${endpoint}: ${status} ${text}`);
  return JSON.parse(text);
}

export interface MemberState {
  readonly slot: Slot;
  readonly memberId: bigint;
  readonly leader: bigint;
  readonly term: number;
  readonly revision: number;
  readonly appliedIndex: number;
}

interface StatusJson {
  readonly header: { readonly member_id: string; readonly raft_term: string; readonly revision?: string };
  readonly leader?: string;
  readonly raftAppliedIndex?: string;
}

export class TestCluster implements AsyncDisposable {
  readonly folder = temporaryFolder("cluster");
  readonly network = new Network();
  readonly heartbeatMs: number;
  readonly electionMs: number;
  slots: Slot[] = [];
  readonly #options: ClusterOptions;
  #slotsCreated = 0;
  #client: Client | undefined;

  private constructor(options: ClusterOptions) {
    this.#options = options;
    this.heartbeatMs = options.heartbeatMs ?? 100;
    this.electionMs = options.electionMs ?? 1_000;
  }

  /** Starts all members concurrently and waits until each of them serves. */
  static async start(options: ClusterOptions): Promise<TestCluster> {
    const cluster = new TestCluster(options);
    try {
      for (const bin of options.bins) await cluster.#addSlot(bin);
      const initial = cluster.slots.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
      for (const slot of cluster.slots) {
        slot.flags = [...cluster.#flags(initial, "new"), ...((await options.flagsOf?.(slot)) ?? [])];
      }
      await Promise.all(cluster.slots.map((slot) => cluster.restart(slot)));
      await cluster.refreshIds();
      return cluster;
    } catch (error) {
      const logs = cluster.logs();
      await cluster[Symbol.asyncDispose]();
      throw new Error(`${(error as Error).message}\n${logs}`, { cause: error });
    }
  }

  async #addSlot(bin: string): Promise<Slot> {
    const name = `m${++this.#slotsCreated}`;
    const [clientPort, peerPort] = [await freePort(), await freePort()];
    let advertised = peerPort;
    if (this.#options.hasProxies) {
      advertised = await freePort();
      await this.network.listen(name, advertised, peerPort);
    }
    const slot: Slot = {
      name,
      bin,
      clientPort,
      peerPort,
      peerUrl: `http://127.0.0.1:${advertised}`,
      endpoint: `127.0.0.1:${clientPort}`,
      dataDir: path.join(this.folder.path, name),
      member: undefined,
      flags: [],
      id: undefined,
      isPaused: false,
    };
    this.slots.push(slot);
    return slot;
  }

  #flags(initialCluster: string, state: "new" | "existing"): string[] {
    return [
      ...["--initial-cluster", initialCluster, "--initial-cluster-state", state],
      ...["--initial-cluster-token", path.basename(this.folder.path)],
      ...["--heartbeat-interval", `${this.heartbeatMs}`, "--election-timeout", `${this.electionMs}`],
      ...(this.#options.flags ?? []),
    ];
  }

  get client(): Promise<Client> {
    return (async () => {
      this.#client ??= await connect({ endpoints: this.slots.map(({ endpoint }) => endpoint) });
      return this.#client;
    })();
  }

  /** Starts the process of a stopped member without waiting until it serves. */
  async launch(slot: Slot): Promise<Member> {
    slot.isPaused = false;
    const env = await this.#options.env?.(slot);
    slot.member = await Member.launch({
      ...(env ? { env } : {}),
      dataDir: slot.dataDir,
      bin: slot.bin,
      name: slot.name,
      clientPort: slot.clientPort,
      peerPort: slot.peerPort,
      flags: [...slot.flags, "--initial-advertise-peer-urls", slot.peerUrl],
    });
    void slot.member.ended().then(() => this.#options.onEnded?.(slot));
    return slot.member;
  }

  /** Like {@link launch}, but waits until the member answers a linearizable read. */
  async restart(slot: Slot): Promise<void> {
    const member = await this.launch(slot);
    await member.ready();
  }

  async kill(slot: Slot): Promise<void> {
    await slot.member?.kill();
    slot.isPaused = false;
  }

  pause(slot: Slot): void {
    slot.member?.process.kill("SIGSTOP");
    slot.isPaused = true;
  }

  resume(slot: Slot): void {
    slot.member?.process.kill("SIGCONT");
    slot.isPaused = false;
  }

  get running(): Slot[] {
    return this.slots.filter(({ member, isPaused }) => member?.isRunning && !isPaused);
  }

  /** Returns a member's own view of its state. */
  async state(slot: Slot): Promise<MemberState> {
    const status = (await postJson(slot.endpoint, "/v3/maintenance/status", {})) as StatusJson;
    return {
      slot,
      memberId: BigInt(status.header.member_id),
      leader: BigInt(status.leader ?? 0),
      term: Number(status.header.raft_term),
      revision: Number(status.header.revision ?? 0),
      appliedIndex: Number(status.raftAppliedIndex ?? 0),
    };
  }

  async states(): Promise<MemberState[]> {
    const results = await Promise.allSettled(this.running.map((slot) => this.state(slot)));
    return results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  }

  /** Returns the member that considers itself leader in the highest term, once a majority of all members agrees. */
  leader(): Promise<Slot> {
    return until("there is one leader", async () => {
      const states = await this.states();
      const term = Math.max(...states.map((state) => state.term));
      const leading = states.find((state) => state.term === term && state.leader === state.memberId);
      if (!leading) return undefined;
      const agreeing = states.filter((state) => state.leader === leading.memberId && state.term === term).length;
      return agreeing * 2 > this.slots.length ? leading.slot : undefined;
    });
  }

  /** Reads the members' IDs by name, and registers them with the network. */
  async refreshIds(): Promise<readonly MemberRecord[]> {
    const client = await this.client;
    const { members } = await client.cluster.memberList({ timeoutMs: 20_000 });
    for (const { id, name, peerUrls } of members) {
      const slot = this.slots.find((candidate) => candidate.name === name || peerUrls.includes(candidate.peerUrl));
      if (!slot) continue;
      slot.id = id;
      this.network.name(id, slot.name);
    }
    return members;
  }

  /** Adds a member with MemberAdd, without starting its process. */
  async addMember(bin: string, { isLearner = false } = {}): Promise<Slot> {
    const slot = await this.#addSlot(bin);
    const client = await this.client;
    const { member, members } = await until(`${slot.name} can be added`, () =>
      client.cluster.memberAdd([slot.peerUrl], { isLearner, timeoutMs: 10_000 }),
    );
    slot.id = member?.id;
    if (slot.id !== undefined) this.network.name(slot.id, slot.name);
    const initial = members
      .map((one) => {
        const known = this.slots.find(({ peerUrl }) => one.peerUrls.includes(peerUrl));
        return `${known?.name ?? one.name}=${one.peerUrls[0]}`;
      })
      .join();
    slot.flags = this.#flags(initial, "existing");
    return slot;
  }

  /** Removes a member with MemberRemove and ends its process. */
  async remove(slot: Slot): Promise<void> {
    const client = await this.client;
    const id = slot.id;
    if (id === undefined) throw new Error(`${slot.name} has no id yet`);
    await until(`${slot.name} can be removed`, async () => {
      const { members } = await client.cluster.memberList({ timeoutMs: 10_000 });
      if (!members.some((member) => member.id === id)) return true;
      await client.cluster.memberRemove(id, { timeoutMs: 10_000 });
      return true;
    });
    this.slots = this.slots.filter((other) => other !== slot);
    client.setEndpoints(this.slots.map(({ endpoint }) => endpoint));
    await slot.member?.kill();
  }

  /** Promotes a learner as soon as the leader accepts it. */
  async promote(slot: Slot): Promise<void> {
    const client = await this.client;
    const id = slot.id as bigint;
    await until(`${slot.name} can be promoted`, async () => {
      const { members } = await client.cluster.memberList({ timeoutMs: 10_000 });
      if (members.some((member) => member.id === id && !member.isLearner)) return true;
      await client.cluster.memberPromote(id, { timeoutMs: 10_000 });
      return true;
    });
  }

  async moveLeader(to: Slot): Promise<void> {
    const client = await this.client;
    await until(`${to.name} is the leader`, async () => {
      const leader = await this.leader();
      if (leader === to) return true;
      await client.maintenance.moveLeader(to.id as bigint, { endpoint: leader.endpoint, timeoutMs: 10_000 });
      return (await this.leader()) === to;
    });
  }

  /**
   * Waits until all members report the same revision, and throws unless their hashKV is equal. Call it with no writes
   * in flight. Returns the hash and its revision.
   */
  async settledHash(): Promise<{ readonly hash: number; readonly revision: number }> {
    const client = await this.client;
    const revision = await until("all members have the same revision", async () => {
      const states = await this.states();
      if (states.length < this.slots.length) return undefined;
      const [first] = states;
      return states.every((state) => state.revision === first?.revision) ? first?.revision : undefined;
    });
    const hashes = await Promise.all(
      this.slots.map(({ endpoint }) => client.maintenance.hashKv({ endpoint, revision, timeoutMs: 60_000 })),
    );
    const summary = this.slots.map(({ name }, i) => `${name}=${hashes[i]?.hash}`).join(" ");
    if (new Set(hashes.map(({ hash }) => hash)).size !== 1) {
      throw new Error(`hashKV at revision ${revision} differs: ${summary}`);
    }
    return { hash: hashes[0]?.hash ?? Number.NaN, revision };
  }

  /** Returns the last lines of the members' logs, for failure messages. */
  logs(lines = 20): string {
    return this.slots
      .map(({ name, member }) => `--- ${name}\n${(member?.log ?? "").split("\n").slice(-lines).join("\n")}`)
      .join("\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#client?.close();
    await Promise.all(this.slots.map(({ member }) => member?.kill()));
    this.network.close();
    this.folder[Symbol.dispose]();
  }
}

/** Programs of a cluster of three of our members. */
export const threeOfOurs: readonly string[] = [ourBin, ourBin, ourBin];
