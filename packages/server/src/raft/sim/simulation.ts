/**
 * Simulates a whole cluster on virtual time: nodes whose disks lose unsynced writes, an unreliable network, and clients
 * that propose, read, change the configuration and transfer leadership. A quiet period follows the period with faults;
 * at its end, the members must agree and make progress. The oracle checks every step.
 *
 * All random decisions derive from the seed, so a failure can be replayed.
 */
import { assertNever } from "../../lib/assert.ts";
import { asBuffer } from "../../lib/bytes.ts";
import { ConfChangeTransition, ConfChangeType } from "../../pb/raftpb.ts";
import { describeConfState } from "../testing/describe.ts";
import { emptyConfState, snapshotIndex, snapshotTerm } from "../storage.ts";
import { confStateOf } from "../tracker.ts";
import type { NodeId } from "../types.ts";
import { Network } from "./network.ts";
import { encodeDigest, type Sabotage, SimNode } from "./node.ts";
import { Oracle, Violation } from "./oracle.ts";
import { World, type WorldOptions } from "./world.ts";

const NODES_MAX = 9;
/** Length of the quiet period, in which the members must converge. */
const QUIET_MS = 20_000;
/** Additional time after QUIET_MS, without new requests, so that all members can catch up. */
const CATCH_UP_MS = 5_000;

export interface SimulationOptions extends WorldOptions {
  readonly sabotage?: Sabotage | undefined;
  /** Ends after the period with faults, without checking that the members converge. */
  readonly isShort?: boolean | undefined;
}

export interface SimulationResult {
  readonly virtualMs: number;
  readonly events: number;
  /** The highest index that any node has committed. */
  readonly committed: number;
  /** The number of damaged nodes that got the state of a leader. */
  readonly repairs?: number;
  /**
   * The cluster cannot make progress, and Raft provides no way out. There are two cases:
   *  - No leader can be elected: some member does not know of a removal yet and needs the removed node's vote. This
   *    happens when a leader stops right after it has removed itself or demoted a quorum.
   *  - Without CheckQuorum and PreVote, a member that campaigned with an old configuration has a later term than the
   *    leader, and the leader never learns of that term; see #missesLaterTerm.
   */
  readonly isStuck: boolean;
  readonly violation: Error | undefined;
}

class Simulation {
  readonly #options: SimulationOptions;
  readonly #world: World;
  readonly #nodes = new Map<NodeId, SimNode>();
  readonly #network: Network;
  #areClientsStopped = false;
  #isStuck = false;
  #counter = 0;
  #events = 0;

  constructor(options: SimulationOptions) {
    this.#options = options;
    const isDurable = (id: NodeId, index: number, term: number): boolean =>
      this.#nodes.get(id)?.disk.holds(index, term) ?? false;
    this.#world = new World(options, new Oracle({ isDurable }, 1, 1, 1));
    this.#network = new Network(this.#world, this.#nodes);
    const voters = Array.from({ length: this.#world.plan.nodes }, (_, i) => BigInt(i + 1));
    const confState = { ...emptyConfState(), voters };
    for (const id of voters) {
      const node = this.#addNode(id);
      node.disk.initialize({ data: encodeDigest(1), metadata: { index: 1, term: 1, confState } });
      node.start();
    }
  }

  run(): SimulationResult {
    let violation: Error | undefined;
    try {
      this.#startClients();
      this.#runUntil(this.#world.plan.faultyMs);
      if (!this.#options.isShort) this.#converge();
    } catch (error) {
      violation = error as Error;
      this.#world.trace?.(`${violation}`);
    }
    return {
      virtualMs: this.#world.queue.nowMs,
      events: this.#events,
      committed: this.#world.oracle.committedMax,
      repairs: this.#world.repairs,
      isStuck: this.#isStuck,
      violation,
    };
  }

  #converge(): void {
    const { faultyMs } = this.#world.plan;
    this.#heal();
    this.#runUntil(faultyMs + QUIET_MS);
    this.#areClientsStopped = true;
    this.#runUntil(faultyMs + QUIET_MS + CATCH_UP_MS);
    this.#checkConvergence();
  }

  #runUntil(untilMs: number): void {
    while (this.#world.queue.step(untilMs)) this.#events++;
  }

  #addNode(id: NodeId): SimNode {
    const node = new SimNode(id, this.#world, (m) => this.#network.send(m), this.#options.sabotage);
    this.#nodes.set(id, node);
    return node;
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Clients

  #alive(): SimNode[] {
    return [...this.#nodes.values()].filter((node) => node.isAlive && !node.isPaused);
  }

  #leaders(): SimNode[] {
    return this.#alive().filter((node) => node.core.state === "leader");
  }

  #every(meanMs: number, run: () => void): void {
    if (meanMs === 0) return;
    const next = (): void => {
      if (!this.#areClientsStopped) run();
      this.#world.queue.after(this.#world.randomDelay(meanMs), next);
    };
    this.#world.queue.after(this.#world.randomDelay(meanMs), next);
  }

  #withRandom(nodes: readonly SimNode[], run: (node: SimNode) => void): void {
    if (nodes.length === 0) return;
    const node = this.#world.pick(nodes);
    run(node);
    node.settle();
  }

  #startClients(): void {
    const { proposeEveryMs, confChangeEveryMs, damageEveryMs, faultEveryMs } = this.#world.plan;
    this.#every(proposeEveryMs, () => this.#withRandom(this.#alive(), (node) => this.#propose(node)));
    this.#every(300, () => this.#withRandom(this.#alive(), (node) => this.#read(node)));
    this.#every(faultEveryMs, () => {
      if (!this.#world.isQuiet) this.#fault();
    });
    this.#every(damageEveryMs, () => {
      if (!this.#world.isQuiet) this.#withRandom(this.#alive(), (node) => this.#damage(node));
    });
    this.#every(confChangeEveryMs, () => {
      if (!this.#world.isQuiet) this.#withRandom(this.#leaders(), (node) => this.#reconfigure(node));
    });
  }

  #payload(): Uint8Array {
    const data = new Uint8Array(4 + this.#world.random.below(30));
    new DataView(data.buffer).setUint32(0, ++this.#counter);
    return data;
  }

  #propose(node: SimNode): void {
    node.raw.proposeBatch(Array.from({ length: 1 + this.#world.random.below(3) }, () => this.#payload()));
  }

  #read(node: SimNode): void {
    const context = this.#payload().subarray(0, 4);
    this.#world.oracle.readRequested(asBuffer(context).toString("latin1"));
    node.raw.readIndex(context);
  }

  #reconfigure(leader: SimNode): void {
    const { voters, learners, votersOutgoing } = confStateOf(leader.core.tracker.config);
    if (votersOutgoing.length > 0) {
      leader.raw.proposeConfChange(undefined);
      return;
    }
    const change = (): { type: number; nodeId: NodeId } => {
      const kind = this.#world.random.below(5);
      const hasSpace = this.#nodes.size < NODES_MAX;
      if (kind <= 1 && hasSpace) {
        const added = this.#addNode(BigInt(this.#nodes.size + 1));
        added.start();
        const type = kind === 0 ? ConfChangeType.ConfChangeAddNode : ConfChangeType.ConfChangeAddLearnerNode;
        return { type, nodeId: added.id };
      }
      if (kind === 2 && learners.length > 0) {
        return { type: ConfChangeType.ConfChangeAddNode, nodeId: this.#world.pick(learners) };
      }
      if (kind === 3 && voters.length > 1) {
        return { type: ConfChangeType.ConfChangeAddLearnerNode, nodeId: this.#world.pick(voters) };
      }
      const known = [...this.#nodes.keys()];
      const isRemoval = voters.length > 1 && this.#world.chance(0.5);
      return isRemoval
        ? { type: ConfChangeType.ConfChangeRemoveNode, nodeId: this.#world.pick([...voters, ...learners]) }
        : { type: ConfChangeType.ConfChangeAddNode, nodeId: this.#world.pick(known) };
    };
    if (this.#world.chance(0.4)) {
      leader.raw.proposeConfChange({ ...change(), id: 0n, context: undefined });
      return;
    }
    const transition = this.#world.pick([
      ConfChangeTransition.ConfChangeTransitionAuto,
      ConfChangeTransition.ConfChangeTransitionJointImplicit,
      ConfChangeTransition.ConfChangeTransitionJointExplicit,
    ]);
    const changes = Array.from({ length: 1 + this.#world.random.below(3) }, change);
    leader.raw.proposeConfChange({ transition, changes, context: undefined });
  }

  // ------------------------------------------------------------------------------------------------------------------
  // Faults

  #fault(): void {
    // Faults of leaders matter most.
    const leaders = this.#leaders();
    const node = this.#world.pick(leaders.length > 0 && this.#world.chance(0.4) ? leaders : [...this.#nodes.values()]);
    const kind = this.#world.pick(this.#world.plan.faults);
    switch (kind) {
      case "crash":
        node.crash();
        this.#startLater(node);
        return;
      case "stall":
        // The process keeps running but makes no progress.
        node.isPaused = true;
        this.#world.queue.after(this.#world.randomDelay(1500), () => {
          node.isPaused = false;
        });
        return;
      case "split":
        this.#network.split();
        return;
      case "cut":
        this.#network.cutSome();
        return;
      case "isolate":
        this.#network.isolate(node, 3000);
        return;
      case "heal":
        this.#world.trace?.("links heal");
        this.#network.heal();
        return;
      case "transfer":
        this.#withRandom(leaders, (leader) => {
          leader.raw.transferLeadership(this.#world.pick([...this.#nodes.keys()]));
        });
        return;
      case "competingElections":
        this.#competingElections(node);
        return;
      case "campaign":
        this.#withRandom(this.#alive(), (one) => one.raw.campaign());
        return;
      case "forgetLeader":
        this.#withRandom(this.#alive(), (one) => one.raw.forgetLeader());
        return;
      default:
        assertNever(kind);
    }
  }

  #damage(node: SimNode): void {
    this.#world.trace?.(`${node.id} is damaged`);
    node.crash();
    node.isDamaged = true;
    this.#startLater(node);
  }

  /**
   * Returns whether the damaged nodes can repair themselves: a sound voter must be able to continue each of their logs,
   * and to lead them. Otherwise the operator restores a snapshot.
   */
  #isRepairable(): boolean {
    const { newest, members } = this.#members();
    const damaged = [...this.#nodes.values()].filter(({ isDamaged }) => isDamaged);
    const sound = members.filter(({ id, isDamaged }) => !isDamaged && newest.confState.voters.includes(id));
    return (
      this.#world.plan.confChangeEveryMs === 0 &&
      sound.some((voter) =>
        damaged.every(({ disk: { snapshot } }) => voter.disk.holds(snapshotIndex(snapshot), snapshotTerm(snapshot))),
      )
    );
  }

  #startLater(node: SimNode): void {
    this.#world.queue.after(this.#world.randomDelay(this.#world.pick([30, 1500])), () => {
      if (!node.isAlive) node.start();
    });
  }

  /** Makes about half of the running nodes campaign at once, and crashes `node` shortly afterwards. */
  #competingElections(node: SimNode): void {
    for (const one of this.#alive()) {
      if (!this.#world.chance(0.5)) continue;
      one.raw.campaign();
      one.settle();
    }
    this.#world.queue.after(this.#world.randomDelay(50), () => {
      node.crash();
      this.#startLater(node);
    });
  }

  #heal(): void {
    this.#world.trace?.("all faults end");
    this.#world.isQuiet = true;
    this.#network.heal();
    const isRepairable = this.#isRepairable();
    for (const node of this.#nodes.values()) {
      if (node.isDamaged && !isRepairable) {
        node.crash();
        node.isDamaged = false;
      }
      node.isPaused = false;
      if (!node.isAlive) node.start();
    }
    this.#every(500, () => this.#withRandom(this.#leaders(), (node) => this.#leaveJoint(node)));
    this.#every(3000, () => this.#stopRemoved());
  }

  #leaveJoint(leader: SimNode): void {
    const { outgoing, autoLeave } = leader.core.tracker.config;
    if (outgoing.size > 0 && !autoLeave) leader.raw.proposeConfChange(undefined);
  }

  /** Returns the members of the cluster, according to the node that has applied most. */
  #members(): { newest: SimNode; members: SimNode[] } {
    const nodes = [...this.#nodes.values()];
    const newest = nodes.reduce((best, node) => (node.appliedIndex > best.appliedIndex ? node : best));
    const { voters, votersOutgoing, learners } = newest.confState;
    const ids = new Set([...voters, ...votersOutgoing, ...learners]);
    return { newest, members: nodes.filter((node) => ids.has(node.id)) };
  }

  /**
   * Stops removed nodes once all members know of their removal; until then their votes may be needed. Restarts stopped
   * members.
   */
  #stopRemoved(): void {
    const { newest, members } = this.#members();
    for (const node of members) if (!node.isAlive) node.start();
    if (!this.#haveSameConfState(newest, members)) return;
    for (const node of this.#nodes.values()) if (!members.includes(node)) node.crash();
  }

  #haveSameConfState(newest: SimNode, members: readonly SimNode[]): boolean {
    const text = describeConfState(newest.confState);
    return members.every(({ confState }) => describeConfState(confState) === text);
  }

  /**
   * Returns whether some members have a later term than the leader, and none would ask the leader for a vote. Only with
   * CheckQuorum or PreVote do nodes respond to messages of an earlier term, so that an outdated leader learns of the
   * later one. etcd always runs with CheckQuorum.
   */
  #missesLaterTerm(leader: SimNode, members: readonly SimNode[]): boolean {
    const { checkQuorum, preVote } = this.#world.plan.raft;
    const later = members.filter(({ core }) => core.term > leader.core.term);
    if (checkQuorum || preVote || later.length === 0) return false;
    return !later.some(({ id, confState: { voters, votersOutgoing } }) =>
      [voters, votersOutgoing].some((half) => half.includes(id) && half.includes(leader.id)),
    );
  }

  #checkConvergence(): void {
    const { newest, members } = this.#members();
    const state = (): string =>
      members
        .map(({ id, core, appliedIndex }) => {
          return `${id}: ${core.state} term ${core.term} lead ${core.lead} ${core.log} applied ${appliedIndex}`;
        })
        .join("\n");
    const leaders = members.filter(({ core }) => core.state === "leader");
    if (leaders.length === 0 && !this.#haveSameConfState(newest, members)) {
      this.#isStuck = true;
      return;
    }
    if (leaders.length === 0) throw new Violation(`no leader after ${QUIET_MS} ms without faults\n${state()}`);
    const [leader] = leaders;
    if (leader && this.#missesLaterTerm(leader, members)) {
      this.#isStuck = true;
      return;
    }
    if (leader?.core.log.committed !== leader?.core.log.lastIndex() || !leader?.core.hasCommittedInTerm()) {
      throw new Violation(`the leader cannot commit after ${QUIET_MS} ms without faults\n${state()}`);
    }
    for (const node of members) {
      if (node.isDamaged) throw new Violation(`${node.id} is not repaired in ${QUIET_MS} ms\n${state()}`);
      if (node.appliedIndex !== newest.appliedIndex || node.digest !== newest.digest) {
        throw new Violation(`${node.id} does not catch up in ${QUIET_MS} ms without faults\n${state()}`);
      }
    }
  }
}

export function runSeed(options: SimulationOptions): SimulationResult {
  return new Simulation(options).run();
}
