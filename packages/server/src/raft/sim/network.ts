/** Simulated network, which loses, duplicates, delays, reorders and partitions messages. */
import { Message, MessageType } from "../../pb/raftpb.ts";
import { describeMessage } from "../testing/describe.ts";
import { RepairingNode } from "../repairing-node.ts";
import { isLocalThread, type NodeId } from "../types.ts";
import type { SimNode } from "./node.ts";
import { Violation } from "./oracle.ts";
import type { World } from "./world.ts";

export class Network {
  readonly #world: World;
  readonly #nodes: ReadonlyMap<NodeId, SimNode>;
  /** Directed links, as `from>to`, on which all messages are lost. */
  readonly #cut = new Set<string>();

  constructor(world: World, nodes: ReadonlyMap<NodeId, SimNode>) {
    this.#world = world;
    this.#nodes = nodes;
  }

  send(m: Message): void {
    const { oracle, plan, queue, isQuiet } = this.#world;
    if (isLocalThread(m.to)) throw new Violation(`message to a local thread on the network: ${describeMessage(m)}`);
    oracle.sent(m);
    const sender = this.#nodes.get(m.from);
    const isLost = this.#cut.has(`${m.from}>${m.to}`) || (!isQuiet && this.#world.chance(plan.lossRate));
    // The outcome of sending a snapshot must be reported; the loss of any message may be reported.
    let hasArrived = false;
    if (m.type === MessageType.MsgSnap && sender?.isAlive) {
      m.snapshot = sender.freshSnapshot();
      sender.later(50 + this.#world.randomDelay(500), () => sender.raw.reportSnapshot(m.to, hasArrived));
    }
    if (isLost || !this.#nodes.has(m.to)) {
      if (sender && this.#world.chance(0.2)) sender.later(50, () => sender.raw.reportUnreachable(m.to));
      return;
    }
    const wire = plan.usesWire ? Message.encode(m) : undefined;
    const times = !isQuiet && this.#world.chance(plan.repeatRate) ? 2 : 1;
    for (let i = 0; i < times; i++) {
      queue.after(this.#delay(m), () => {
        this.#deliver(wire ? Message.decode(wire) : m, () => {
          hasArrived = true;
        });
      });
    }
  }

  #delay(m: Message): number {
    if (this.#world.isQuiet) return 1 + this.#world.random.fraction();
    // Snapshots are large. Any message may occasionally take very long.
    const mean = this.#world.plan.delayMs * (m.type === MessageType.MsgSnap ? 10 : 1);
    return this.#world.chance(0.01) ? this.#world.randomDelay(3000) : 0.5 + this.#world.randomDelay(mean);
  }

  #deliver(m: Message, arrived: () => void): void {
    const node = this.#nodes.get(m.to);
    if (!node?.isAlive || this.#cut.has(`${m.from}>${m.to}`)) return;
    node.later(0, () => {
      this.#world.trace?.(`${node.id} <- ${describeMessage(m)}`);
      const transfer = m.type === MessageType.MsgSnap && node.raw instanceof RepairingNode ? node.raw : undefined;
      transfer?.transferBegan();
      node.raw.step(m);
      transfer?.transferEnded(true);
      arrived();
    });
  }

  heal(): void {
    this.#cut.clear();
  }

  /** Partitions the nodes into two random groups. */
  split(): void {
    const side = new Map([...this.#nodes.keys()].map((id) => [id, this.#world.chance(0.5)]));
    this.#cut.clear();
    for (const [from, left] of side) {
      for (const [to, right] of side) if (left !== right) this.#cut.add(`${from}>${to}`);
    }
    this.#world.trace?.(`split: ${[...side].filter(([, left]) => left).map(([id]) => id)} alone`);
  }

  /** Cuts random links, each in one direction only. */
  cutSome(): void {
    for (const from of this.#nodes.keys()) {
      for (const to of this.#nodes.keys()) if (from !== to && this.#world.chance(0.25)) this.#cut.add(`${from}>${to}`);
    }
    this.#world.trace?.(`cut: ${[...this.#cut]}`);
  }

  /** Isolates a node, possibly for so long that it needs a snapshot afterwards. */
  isolate(node: SimNode, meanMs: number): void {
    const links = [...this.#nodes.keys()].flatMap((id) => [`${id}>${node.id}`, `${node.id}>${id}`]);
    for (const link of links) this.#cut.add(link);
    this.#world.queue.after(this.#world.randomDelay(meanMs), () => {
      for (const link of links) this.#cut.delete(link);
    });
  }
}
