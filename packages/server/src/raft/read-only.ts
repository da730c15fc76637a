/**
 * FIFO queue of linearizable reads that wait for confirmation of the leadership. The queue generates a unique context
 * for each read, and heartbeats carry that context. When a quorum has echoed the context of a read, this read
 * and all earlier ones can be answered with the commit index at their arrival (thesis 6.4).
 */
import { EMPTY_BYTES, keyString } from "../lib/bytes.ts";
import type { Message } from "../pb/raftpb.ts";
import type { NodeId } from "./types.ts";

export interface PendingRead {
  readonly request: Message;
  /** Commit index when the read arrived. */
  readonly index: number;
  readonly acks: Map<NodeId, boolean>;
}

export function readContext(request: Message): Uint8Array {
  return request.entries[0]?.data ?? EMPTY_BYTES;
}

export class ReadOnlyQueue {
  /** A Map preserves the order of arrival. */
  readonly #pending = new Map<string, PendingRead>();
  #lastContext: Uint8Array | undefined;
  #added = 0;

  /** Adds a read. Returns the context for its heartbeats, which differs from that of every other read. */
  add(index: number, request: Message): Uint8Array {
    const context = new Uint8Array(8);
    new DataView(context.buffer).setFloat64(0, ++this.#added);
    this.#pending.set(keyString(context), { request, index, acks: new Map() });
    this.#lastContext = context;
    return context;
  }

  /** Records an acknowledgement and returns all of them; undefined if no read with this context is pending. */
  acknowledge(id: NodeId, context: Uint8Array): ReadonlyMap<NodeId, boolean> | undefined {
    const read = this.#pending.get(keyString(context));
    read?.acks.set(id, true);
    return read?.acks;
  }

  /** Removes and returns the read with this context and all earlier ones. */
  release(context: Uint8Array): PendingRead[] {
    const key = keyString(context);
    if (!this.#pending.has(key)) return [];
    const released: PendingRead[] = [];
    for (const [one, read] of this.#pending) {
      released.push(read);
      this.#pending.delete(one);
      if (one === key) break;
    }
    if (this.#pending.size === 0) this.#lastContext = undefined;
    return released;
  }

  /** Context of the newest pending read. Heartbeats carry it, since it confirms all earlier reads as well. */
  get lastContext(): Uint8Array | undefined {
    return this.#lastContext;
  }
}
