/**
 * A session: a lease that is kept alive while its owner runs. Locks and candidacies attached to it are released when
 * the owner crashes or is disconnected for longer than the TTL.
 */
import type { CallOptions } from "../index.ts";
import { EtcdError, Lease } from "../wire/index.ts";
import type { Holder, RecipeClient } from "./holder.ts";

/** The default of etcd's client. */
export const DEFAULT_SESSION_TTL_SECONDS = 60;

/** A client that can also keep leases alive; `Client` satisfies it. */
export interface SessionClient extends RecipeClient {
  readonly lease: {
    keepAlive(
      id: bigint,
      options?: { readonly signal?: AbortSignal | undefined; readonly aliveMs?: number | undefined },
    ): AsyncIterable<unknown>;
  };
}

/** Options of a session. */
export interface SessionOptions {
  /** TTL of the lease: how long the session survives if its owner stops renewing it. Default: 60. */
  readonly ttlSeconds?: number | undefined;
  /** Use this lease instead of a new one. Closing the session revokes it too. */
  readonly leaseId?: bigint | undefined;
  /** Cancels the grant request, not the session. */
  readonly signal?: AbortSignal | undefined;
}

export class Session implements Holder, AsyncDisposable {
  readonly client: SessionClient;
  readonly leaseId: bigint;
  readonly ttlSeconds: number;
  /**
   * Resolves when the lease is no longer kept alive: it expired, was revoked, or {@link orphan} or {@link close} was
   * called. A lock held by this session must then be considered lost.
   */
  readonly lost: Promise<void>;
  readonly #stop = new AbortController();
  #isLost = false;

  private constructor(client: SessionClient, leaseId: bigint, ttlSeconds: number, aliveMs: number | undefined) {
    this.client = client;
    this.leaseId = leaseId;
    this.ttlSeconds = ttlSeconds;
    this.lost = this.#keepAlive(aliveMs);
  }

  /** Grants a lease, or adopts the given one, and starts to keep it alive. */
  static async open(client: SessionClient, options: SessionOptions = {}): Promise<Session> {
    const ttl = options.ttlSeconds ?? DEFAULT_SESSION_TTL_SECONDS;
    if (options.leaseId) return new Session(client, options.leaseId, ttl, undefined);
    const sentMs = performance.now();
    const granted = await client.call(Lease.methods.leaseGrant, { ttl }, { signal: options.signal });
    return new Session(client, granted.id, ttl, sentMs + granted.ttl * 1000 - performance.now());
  }

  /** Whether {@link lost} has resolved. */
  get isLost(): boolean {
    return this.#isLost;
  }

  async #keepAlive(aliveMs: number | undefined): Promise<void> {
    try {
      const options = { signal: this.#stop.signal, aliveMs };
      for await (const _response of this.client.lease.keepAlive(this.leaseId, options)) {
        if (this.#stop.signal.aborted) break;
      }
    } catch {
      // Whatever the reason, the lease is no longer kept alive.
    }
    this.#isLost = true;
  }

  /** Stops renewing the lease without revoking it; it expires after its TTL. */
  async orphan(): Promise<void> {
    this.#stop.abort();
    await this.lost;
  }

  /**
   * Revokes the lease, which deletes all its keys. Waits no longer than the TTL, after which the lease expires anyway.
   */
  async close(options: Pick<CallOptions, "signal"> = {}): Promise<void> {
    await this.orphan();
    try {
      const timeoutMs = this.ttlSeconds * 1000;
      await this.client.call(Lease.methods.leaseRevoke, { id: this.leaseId }, { ...options, timeoutMs });
    } catch (error) {
      if (!(error instanceof EtcdError && error.kind === "LeaseNotFound")) throw error;
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
