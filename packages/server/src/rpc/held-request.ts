/**
 * Accounts for the memory of a decoded request. While the call is open, the memory is charged to its connection. A
 * handler can outlive its call, for example while a write waits for a leader. Such abandoned requests have no
 * connection to close. While they use too much memory, new requests of their size class (small or large) are refused.
 */
import { EtcdError } from "@etcd-ts/client/wire";
import { usableHeapBytes } from "../lib/scheduling/memory-budget.ts";
import {
  ABANDONED_CALL_COST_BYTES,
  ABANDONED_HEAP_SHARE,
  DECODED_FIELD_COST_BYTES,
  LARGE_REQUEST_COST_BYTES,
} from "./limits.ts";
import { statusOf } from "./status.ts";

/** Memory of abandoned requests. Counted by size class, so that a few large requests cannot block small ones. */
export interface AbandonedRequests {
  smallBytes: number;
  largeBytes: number;
  /** Limit that applies separately to `smallBytes` and `largeBytes`. */
  readonly bytesMax: number;
}

/** Shared by the whole process, like the heap that it protects. */
const allAbandoned: AbandonedRequests = {
  smallBytes: 0,
  largeBytes: 0,
  bytesMax: usableHeapBytes() * ABANDONED_HEAP_SHARE,
};

/** The connection of a call. */
export interface RequestOwner {
  chargeMemory(bytes: number): void;
  /** If true, large requests are refused, which keeps the connection below the size at which it would be closed. */
  readonly usesHalfOfBudget?: boolean;
}

export class HeldRequest {
  readonly #owner: RequestOwner;
  readonly #abandoned: AbandonedRequests;
  #state: "new" | "held" | "abandoned" | "done" = "new";
  #costBytes = 0;

  constructor(owner: RequestOwner, abandoned = allAbandoned) {
    this.#owner = owner;
    this.#abandoned = abandoned;
  }

  /** Charges a request's memory, replacing the charge for the call's previous request. Throws if it is refused. */
  hold(encodedBytes: number, fields: number): void {
    if (this.#state === "abandoned" || this.#state === "done") return;
    // The content exists twice: in the request, and in its proposal.
    const costBytes = 2 * encodedBytes + DECODED_FIELD_COST_BYTES * fields;
    if (this.#isRefused(costBytes)) throw statusOf(new EtcdError("TooManyRequests"));
    const change = costBytes - this.#costBytes;
    this.#state = "held";
    this.#costBytes = costBytes;
    this.#owner.chargeMemory(change);
  }

  #isRefused(costBytes: number): boolean {
    const { smallBytes, largeBytes, bytesMax } = this.#abandoned;
    if (costBytes > LARGE_REQUEST_COST_BYTES) return largeBytes > bytesMax || this.#owner.usesHalfOfBudget === true;
    // Refuse only new calls, because an open stream may keep a lease alive.
    return smallBytes > bytesMax && this.#state === "new";
  }

  callEnded(): void {
    if (this.#state === "held") {
      this.#state = "abandoned";
      this.#count(1);
    } else if (this.#state === "new") this.#state = "done";
  }

  handlerEnded(): void {
    if (this.#state === "abandoned") this.#count(-1);
    this.#state = "done";
  }

  #count(sign: 1 | -1): void {
    const size = this.#costBytes > LARGE_REQUEST_COST_BYTES ? "largeBytes" : "smallBytes";
    this.#abandoned[size] += sign * (ABANDONED_CALL_COST_BYTES + this.#costBytes);
  }
}
