/**
 * Accounts for the memory of a decoded request. While its call is open, it counts towards the caller's connection. A
 * handler can outlive its call, for example while a write waits for a leader. Such abandoned requests have no connection
 * that could be closed, so new requests are refused while they use too much.
 */
import { getHeapStatistics } from "node:v8";
import { EtcdError } from "@etcd-ts/client/wire";
import type { CallContext } from "./handlers.ts";
import { ABANDONED_CALL_COST_BYTES, DECODED_FIELD_COST_BYTES, LARGE_REQUEST_COST_BYTES } from "./limits.ts";
import { statusOf } from "./status.ts";

export interface AbandonedRequests {
  bytes: number;
  /** Above this, large requests are refused; above twice as much, all are. */
  readonly bytesMax: number;
}

/** Shared by the whole process, like the heap that it protects. */
const allAbandoned: AbandonedRequests = { bytes: 0, bytesMax: getHeapStatistics().heap_size_limit / 16 };

export class HeldRequest {
  readonly #call: Pick<CallContext, "chargeMemory">;
  readonly #abandoned: AbandonedRequests;
  #state: "none" | "held" | "abandoned" = "none";
  #costBytes = 0;

  constructor(call: Pick<CallContext, "chargeMemory">, abandoned = allAbandoned) {
    this.#call = call;
    this.#abandoned = abandoned;
  }

  /** Counts a request instead of the previous one of the stream. Throws the status for a refused request. */
  hold(encodedBytes: number, fields: number): void {
    if (this.#state === "abandoned") return;
    // The content exists twice: in the request, and in its proposal.
    const costBytes = 2 * encodedBytes + DECODED_FIELD_COST_BYTES * fields;
    const { bytes, bytesMax } = this.#abandoned;
    if (bytes > (costBytes > LARGE_REQUEST_COST_BYTES ? bytesMax : 2 * bytesMax)) {
      throw statusOf(new EtcdError("TooManyRequests"));
    }
    const change = costBytes - this.#costBytes;
    this.#state = "held";
    this.#costBytes = costBytes;
    this.#call.chargeMemory?.(change);
  }

  callEnded(): void {
    if (this.#state !== "held") return;
    this.#state = "abandoned";
    this.#abandoned.bytes += ABANDONED_CALL_COST_BYTES + this.#costBytes;
  }

  handlerEnded(): void {
    if (this.#state === "abandoned") this.#abandoned.bytes -= ABANDONED_CALL_COST_BYTES + this.#costBytes;
    this.#state = "none";
  }
}
