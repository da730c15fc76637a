/** The hosts of the simulation, the etcd on each, the network between them, and the clients. */
import type { ComparisonAnswer } from "@etcd-ts/cli/operations";
import type { Result } from "../../../packages/etcdctl/src/hosts/execute.ts";
import type { Handlers, Place } from "../../../packages/etcdctl/src/testing/hosts/agent.ts";
import { FakeCluster } from "../../../packages/etcdctl/src/testing/hosts/cluster.ts";
import { DATA_DIR, type FakeHost } from "../../../packages/etcdctl/src/testing/hosts/host.ts";
import { compare } from "../../../packages/etcdutl/src/compare.ts";
import type { Random } from "../../../packages/server/src/lib/random.ts";
import type { Message } from "../../../packages/server/src/pb/raftpb.ts";
import type { Member } from "../../../packages/server/src/storage/index.ts";
import {
  additions,
  type Database,
  type Disk,
  ELECTION_TICKS,
  EMPTY_DATABASE,
  Etcd,
  hostOfMember,
  memberAt,
} from "./member.ts";
import { doctorAnswer, etcdutl, restorerOf, snapshotAnswer, verbsOf } from "./tools.ts";

/** Enough for a leader to step down, and for another election. */
const SETTLE_TICKS = 5 * ELECTION_TICKS;

export interface Server {
  readonly host: FakeHost;
  disk: Disk | undefined;
  /** Set while it is not mounted. */
  unmounted: Disk | undefined;
  /** What was set aside or copied. */
  readonly kept: Disk[];
  etcd: Etcd | undefined;
  /** Its disk takes no write, so its etcd answers only calls for its status. */
  isStalled?: boolean;
  /** How often etcd has ended by itself. */
  exits: number;
}

export class World extends FakeCluster {
  readonly random: Random;
  readonly servers = new Map<string, Server>();
  readonly founders: readonly Member[];
  override readonly verbs: Handlers = verbsOf(this);
  override readonly restorer = restorerOf(this);
  /** The writes that a client was told are stored. */
  readonly acknowledged = new Set<number>();
  /** Snapshots, by the content of their files. */
  readonly snapshots = new Map<string, Database>();
  /** How likely the clients write whenever somebody looks at the cluster. */
  writeRate = 0;
  #writes = 0;
  #ids = 0x100n;
  #isSettled = false;

  constructor(names: readonly string[], random: Random) {
    super("");
    this.random = random;
    this.founders = names.map((name, i) => memberAt(name, BigInt(0xa + i)));
    for (const name of names) this.server(name).host.flags["initial-cluster-state"] = "new";
    for (const server of this.servers.values()) server.disk = this.#bootstrapped(server);
    for (const { host } of this.servers.values()) this.launch(host);
  }

  server(name: string): Server {
    return this.servers.getOrInsertComputed(name, () => {
      const host = this.host(name);
      host.flags["initial-cluster"] = this.founders.map((each) => `${hostOfMember(each)}=${each.peerUrls}`).join();
      return { host, disk: undefined, unmounted: undefined, kept: [], etcd: undefined, exits: 0 };
    });
  }

  newId(): bigint {
    return this.#ids++;
  }

  get live(): Etcd[] {
    return [...this.servers.values()].flatMap(({ etcd }) => etcd ?? []);
  }

  get leaders(): Etcd[] {
    return this.live.filter(({ isLeader }) => isLeader);
  }

  #bootstrapped({ host }: Server): Disk | undefined {
    const memberId = this.founders.find((each) => hostOfMember(each) === host.address)?.id;
    if (memberId === undefined) return undefined;
    const entries = additions(this.founders);
    const position = { term: 1, vote: 0n, commit: entries.length, snapshot: { index: 0, term: 0 } };
    return { clusterId: 1n, memberId, ...position, entries, isFromEmpty: true, db: EMPTY_DATABASE, isDamaged: false };
  }

  /** Returns what etcd begins with on an empty disk, or else its error. */
  #withoutData(server: Server): Disk | string {
    const { address, flags } = server.host;
    const peer = this.live.find(({ disk }) => disk.db.members.some((each) => hostOfMember(each) === address));
    const own = peer?.disk.db.members.find((each) => hostOfMember(each) === address);
    if (flags["initial-cluster-state"] === "new") {
      const disk = this.#bootstrapped(server);
      const isKnown = own?.id === disk?.memberId && own?.name !== "" && peer !== undefined;
      return disk && !isKnown ? disk : "member has already been bootstrapped";
    }
    if (!peer || !own) return "cannot fetch cluster info from peer urls";
    const position = { term: 0, vote: 0n, commit: 0, snapshot: { index: 0, term: 0 } };
    const { clusterId } = peer.disk;
    return {
      clusterId,
      memberId: own.id,
      ...position,
      entries: [],
      isFromEmpty: true,
      db: EMPTY_DATABASE,
      isDamaged: false,
    };
  }

  override launch(host: FakeHost): void {
    const server = this.server(host.address);
    if (server.etcd || host.login === "unreachable") return;
    host.journal = "";
    const disk = server.disk ?? this.#withoutData(server);
    if (typeof disk === "string" || disk.isDamaged) {
      this.#exit(server, typeof disk === "string" ? disk : "invalid database");
      return;
    }

    server.disk = disk;
    server.etcd = new Etcd(disk, host.address, this.random);
    host.process = { flags: { ...host.flags }, version: host.version, dataDir: DATA_DIR };
    this.#isSettled = false;
    // Some members start sooner than others.
    if (this.random.below(2) === 0) this.settle();
  }

  override kill(...addresses: readonly string[]): void {
    for (const address of addresses) Object.assign(this.server(address), { etcd: undefined, isStalled: false });
    super.kill(...addresses);
    this.#isSettled = false;
  }

  override stop(host: FakeHost): void {
    this.server(host.address).etcd?.syncCommit();
    super.stop(host);
  }

  #exit(server: Server, error: string): void {
    server.exits++;
    server.host.journal = `panic: ${error}`;
    this.kill(server.host.address);
  }

  #deliver(from: Server, sender: Etcd, message: Message): void {
    const { clusterId, memberId, db } = sender.disk;
    const member = db.members.find(({ id }) => id === message.to);
    // A member without a log answers whoever has called.
    const to = member
      ? this.servers.get(hostOfMember(member))
      : [...this.servers.values()].find(({ etcd }) => etcd?.disk.memberId === message.to);
    const receiver = to?.etcd;
    const isAccepted =
      to &&
      !to.isStalled &&
      this.areLinked(from.host, to.host) &&
      receiver?.disk.clusterId === clusterId &&
      receiver.disk.memberId === message.to;
    if (isAccepted && receiver.disk.db.removed.includes(memberId))
      this.#exit(from, "the member has been permanently removed from the cluster");
    else if (isAccepted && !this.dropsMessage?.(message)) this.#guarded(to, () => receiver.receive(message));
    if (message.snapshot?.metadata?.index) sender.node.reportSnapshot(message.to, Boolean(isAccepted));
  }

  /** Set during an accident. */
  dropsMessage: ((message: Message) => boolean) | undefined;

  #guarded(server: Server, step: () => void): void {
    try {
      step();
    } catch (error) {
      if ((error as Error).name !== "InvariantError") throw error;
      this.#exit(server, (error as Error).message);
    }
  }

  /** Lets the members work until no message is left. */
  flush(): void {
    // Members with different histories can reject each other for ever.
    for (let round = 0, isBusy = true; isBusy && round < 100; round++) {
      isBusy = false;
      for (const server of this.servers.values()) {
        const { etcd } = server;
        if (!etcd || server.isStalled) continue;
        this.#guarded(server, () => {
          for (const message of etcd.work()) if (server.etcd) this.#deliver(server, etcd, message);
        });
        const writes = etcd.takeApplied();
        if (etcd.isLeader) for (const write of writes) if (write > this.#lastAbandoned) this.acknowledged.add(write);
        if (server.etcd && etcd.disk.db.removed.includes(etcd.disk.memberId))
          this.#exit(server, "the member was removed");
      }
      isBusy = [...this.servers.values()].some(({ etcd, isStalled }) => !isStalled && etcd?.node.hasReady());
    }
  }

  /** Clients have stopped waiting for the writes up to this one. */
  #lastAbandoned = 0;

  /** Returns whether a linearizable read succeeds, or for a learner whether it has caught up. */
  serves({ disk, node }: Etcd): boolean {
    const working = [...this.servers.values()].filter(({ etcd, isStalled }) => etcd && !isStalled);
    const serverOf = (id: bigint) =>
      working.find(({ etcd }) => etcd?.disk.memberId === id && etcd.disk.clusterId === disk.clusterId);
    const leader = serverOf(node.lead);
    const follows = (id: bigint): boolean => {
      const server = serverOf(id);
      return Boolean(leader && server?.etcd?.node.lead === node.lead && this.areLinked(leader.host, server.host));
    };
    const { members = [], index = 0 } = leader?.etcd?.disk.db ?? {};
    const voters = members.filter(({ isLearner }) => !isLearner);
    const hasQuorum = 2 * voters.filter(({ id }) => follows(id)).length > voters.length;
    return hasQuorum && follows(disk.memberId) && disk.db.index >= index;
  }

  #isStable(): boolean {
    const isLevel = ({ disk, node }: Etcd): boolean =>
      this.leaders.some((each) => each.disk.memberId === node.lead && each.disk.db.index === disk.db.index);
    return this.live.every((etcd) => etcd.isReady && this.serves(etcd) && isLevel(etcd));
  }

  /** Lets time pass, until each member follows a leader, or none can be elected. */
  settle(): void {
    if (this.#isSettled) return;
    this.flush();
    for (let tick = 0; tick < SETTLE_TICKS && !this.#isStable(); tick++) {
      for (const server of this.servers.values()) {
        if (!server.isStalled) this.#guarded(server, () => server.etcd?.node.tick());
        this.flush();
      }
    }
    this.#isSettled = true;
  }

  /** Call it after a proposal. */
  work(): void {
    this.#isSettled = false;
    this.settle();
  }

  /** Sends writes to each leader that takes any. */
  write(count: number): void {
    for (const leader of this.leaders.filter(({ isReady, disk }) => isReady && disk.db.accused === undefined)) {
      for (let i = 0; i < count; i++) {
        leader.propose({ type: "put", write: ++this.#writes });
        this.flush();
      }
    }
    this.#lastAbandoned = this.#writes;
  }

  /** Call it before anything asks the members. */
  observe(): void {
    this.settle();
    if (this.writeRate > 0 && this.random.fraction() < this.writeRate) this.write(1);
  }

  override async sleep(ms: number, signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    this.work();
    // A wait that fails need not be polled hundreds of times.
    this.nowMs += Math.max(ms, 2_500) * (1 + Math.floor(++this.#sleeps / 4) * 10);
  }

  #sleeps = 0;

  override paste(...args: Parameters<FakeCluster["paste"]>): ReturnType<FakeCluster["paste"]> {
    this.#sleeps = 0;
    return super.paste(...args);
  }

  override copyData({ address }: FakeHost): void {
    const { disk, kept } = this.server(address);
    if (disk) kept.push({ ...disk });
    this.happen(`copy ${address}`);
  }

  override etcdutl(host: FakeHost, args: readonly string[]): Result {
    return etcdutl(this, this.server(host.address), args) ?? super.etcdutl(host, args);
  }

  override compare(traces: string, earlierCommits: readonly number[]): ComparisonAnswer {
    return compare(traces.split("\n"), earlierCommits);
  }

  override doctor(place: Place, restored: string): Result {
    return doctorAnswer(this, place, restored);
  }

  override saveSnapshot(place: Place): Result {
    return snapshotAnswer(this, place);
  }
}
