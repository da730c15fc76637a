/** Decides when one lease is renewed, and when this client gives it up. */
import { RENEWAL_PATIENCE_MS } from "./limits.ts";
import { after } from "./timers/index.ts";
import type { LeaseKeepAliveResponse } from "./wire/index.ts";

/** Maximum number of responses buffered for a slow consumer; the oldest are dropped. */
const RESPONSES_MAX = 16;
/** A renewal is overdue after this share of the TTL at the latest, which leaves time for several more members. */
const PATIENCE_PER_TTL = 1 / 8;
/** As in etcd's client. */
export const RENEWALS_PER_TTL = 3;

/** What is known of a lease. Its renewals keep this up to date. */
export interface LeaseState {
  /** The TTL that the server has chosen; undefined until it has accepted a grant or a renewal from this client. */
  ttlMs?: number | undefined;
  /** The server keeps the lease until this time at least, as `performance.now()`. */
  expiresAtMs: number;
  /** The latest failure of a renewal since the last answer. */
  lastError?: unknown;
  renewalsPerTtl?: number | undefined;
}

/** One consumer of a lease's renewals. */
export class KeptLease {
  readonly id: bigint;
  readonly responses: LeaseKeepAliveResponse[] = [];
  nextSendMs = 0;
  patienceMs: number;
  end: { error?: unknown } | undefined;
  readonly #state: LeaseState;
  #cancelExpiry: (() => void) | undefined;
  /** When the latest renewal that was confirmed had been sent. */
  #confirmedMs = Number.NEGATIVE_INFINITY;
  /** The latest refusal since then. */
  #refusal: unknown;
  #wake: (() => void) | undefined;

  constructor(id: bigint, aliveMs: number, state: LeaseState = { expiresAtMs: 0 }) {
    this.id = id;
    this.#state = state;
    this.patienceMs = Math.min(aliveMs * PATIENCE_PER_TTL, RENEWAL_PATIENCE_MS);
    this.#expireAt(performance.now() + aliveMs);
  }

  #expireAt(atMs: number): void {
    this.#state.expiresAtMs = atMs;
    this.#cancelExpiry?.();
    this.#cancelExpiry = after(atMs - performance.now(), () => {
      // A timer may fire a little early.
      this.#state.expiresAtMs = Math.min(atMs, performance.now());
      this.finish({ error: this.#refusal });
    });
  }

  onResponse(response: LeaseKeepAliveResponse, sentMs: number): void {
    if (this.end || (response.ttl > 0 && sentMs < this.#confirmedMs)) return;
    this.#state.lastError = undefined;
    this.#refusal = undefined;
    // Count the TTL from the request. The server starts counting later, so this client gives up the lease first.
    const ttlMs = response.ttl * 1000;
    if (sentMs + ttlMs <= performance.now()) {
      this.finish({});
      return;
    }

    this.#confirmedMs = sentMs;
    this.#state.ttlMs = ttlMs;
    this.#expireAt(sentMs + ttlMs);
    this.nextSendMs = sentMs + ttlMs / (this.#state.renewalsPerTtl ?? RENEWALS_PER_TTL);
    this.patienceMs = Math.min(ttlMs * PATIENCE_PER_TTL, RENEWAL_PATIENCE_MS);

    this.responses.push(response);
    if (this.responses.length > RESPONSES_MAX) this.responses.shift();
    this.#wake?.();
  }

  onFailure(error: unknown): void {
    if (!this.end) this.#state.lastError = error;
  }

  /**
   * A refusal at the start means wrong credentials or a wrong endpoint. A later one may pass, as when a proxy restarts
   * or a role is granted again, so it is thrown only if the TTL runs out.
   */
  onRefusal(error: unknown): void {
    this.onFailure(error);
    this.#refusal = error;
    if (this.#state.ttlMs === undefined) this.finish({ error });
  }

  finish(end: { error?: unknown }): void {
    this.#cancelExpiry?.();
    this.end ??= end;
    this.#wake?.();
  }

  wait(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }
}
