/**
 * Leases: a key attached to a lease is deleted when the lease expires or is revoked.
 *
 * ```ts
 * const { id } = await client.lease.grant(10);
 * await client.kv.put("alive", "yes", { lease: id });
 * for await (const { ttl } of client.lease.keepAlive(id)) console.log(`good for another ${ttl} s`);
 * ```
 *
 * All leases that a client keeps alive share one stream. Each lease is renewed when a third of its TTL has passed. A
 * broken stream is reopened; if a lease has expired in the meantime, the client stops renewing it.
 */
import type { Client, Duplex } from "./client.ts";
import { isBrokenConnection } from "./errors.ts";
import { type CallOptions, withDeadline } from "./options.ts";
import { ATTEMPTS_MAX, removeListenerLimit, sleep, TIMER_MS_MAX, waitWithin } from "./retry.ts";
import {
  EtcdError,
  type Init,
  Lease,
  type LeaseGrantResponse,
  type LeaseKeepAliveRequest,
  type LeaseKeepAliveResponse,
  type LeaseLeasesResponse,
  type LeaseRevokeResponse,
  type LeaseTimeToLiveResponse,
} from "./wire/index.ts";

/** Interval at which due renewals are checked, as in etcd's client. */
const KEEP_ALIVE_TICK_MS = 500;
/** TTL assumed until the first response reports the real one. */
const FIRST_TTL_MS = 5_000;
/** Maximum number of responses buffered for a slow consumer; the oldest are dropped. */
const RESPONSES_MAX = 16;

type KeepAliveStream = Duplex<Init<LeaseKeepAliveRequest>, LeaseKeepAliveResponse>;

/** One consumer of {@link LeaseClient.keepAlive}. */
class KeepAlive {
  readonly id: bigint;
  readonly responses: LeaseKeepAliveResponse[] = [];
  nextSendMs = 0;
  /** Send time of the oldest unanswered request on the current stream. */
  sentMs: number | undefined;
  end: { error?: unknown } | undefined;
  #expiry: NodeJS.Timeout;
  #wake: (() => void) | undefined;

  constructor(id: bigint, aliveMs: number) {
    this.id = id;
    this.#expiry = setTimeout(() => this.finish({}), Math.min(aliveMs, TIMER_MS_MAX));
  }

  onResponse(response: LeaseKeepAliveResponse, nowMs: number): void {
    if (response.ttl <= 0 || this.end) {
      this.finish({});
      return;
    }
    const ttlMs = response.ttl * 1000;
    this.nextSendMs = nowMs + ttlMs / 3;
    if (this.sentMs !== undefined) {
      // Count the TTL from the request. The server starts counting later, so this client gives up the lease first.
      clearTimeout(this.#expiry);
      this.#expiry = setTimeout(() => this.finish({}), Math.min(this.sentMs + ttlMs - nowMs, TIMER_MS_MAX));
      this.sentMs = undefined;
    }
    this.responses.push(response);
    if (this.responses.length > RESPONSES_MAX) this.responses.shift();
    this.#wake?.();
  }

  finish(end: { error?: unknown }): void {
    clearTimeout(this.#expiry);
    this.end ??= end;
    this.#wake?.();
  }

  wait(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }
}

/** Client for etcd's Lease service. */
export class LeaseClient {
  readonly #client: Client;
  readonly #keepAlives = new Set<KeepAlive>();
  /** Aborts the renewal loop of the shared stream; undefined while no loop is running. */
  #stop: AbortController | undefined;

  constructor(client: Client) {
    this.#client = client;
  }

  /** Grants a lease. The response holds the TTL that the server chose; an `id` of 0 lets the server choose the ID. */
  grant(ttlSeconds: number, options: CallOptions & { id?: bigint | undefined } = {}): Promise<LeaseGrantResponse> {
    return this.#client.call(Lease.methods.leaseGrant, { ttl: ttlSeconds, id: options.id ?? 0n }, options);
  }

  /** Revokes a lease and deletes its keys in one revision. */
  revoke(id: bigint, options: CallOptions = {}): Promise<LeaseRevokeResponse> {
    return this.#client.call(Lease.methods.leaseRevoke, { id }, options);
  }

  /** Returns the remaining TTL of a lease in seconds; `ttl` is -1 if the lease does not exist. */
  timeToLive(id: bigint, options: CallOptions & { keys?: boolean | undefined } = {}): Promise<LeaseTimeToLiveResponse> {
    return this.#client.call(Lease.methods.leaseTimeToLive, { id, keys: options.keys ?? false }, options);
  }

  /** Lists all leases. */
  list(options: CallOptions = {}): Promise<LeaseLeasesResponse> {
    return this.#client.call(Lease.methods.leaseLeases, {}, options);
  }

  /** Renews a lease once; throws LeaseNotFound if it has expired or was revoked. */
  async keepAliveOnce(id: bigint, options: CallOptions = {}): Promise<LeaseKeepAliveResponse> {
    const remaining = withDeadline(options);
    for (let attempt = 1; ; attempt++) {
      try {
        const stream: KeepAliveStream = await this.#client.duplex(Lease.methods.leaseKeepAlive, remaining());
        stream.write({ id });
        for await (const response of stream) {
          if (response.ttl <= 0) throw new EtcdError("LeaseNotFound");
          return response;
        }
        throw new EtcdError("LeaseNotFound");
      } catch (error) {
        if (this.#client.isStaleLogin(error) && attempt < ATTEMPTS_MAX) {
          await waitWithin(remaining(), () => this.#client.renewLogin());
        } else if (!isBrokenConnection(error)) throw error;
        const { timeoutMs: leftMs = Number.POSITIVE_INFINITY } = remaining();
        await sleep(Math.max(0, Math.min(KEEP_ALIVE_TICK_MS, leftMs)), options.signal);
      }
    }
  }

  /**
   * Keeps a lease alive for as long as the caller iterates, and yields each response. Ends when the lease no longer
   * exists, when no renewal was confirmed within its TTL, or when the client closes; throws when the signal is aborted
   * or the server returns an error. `aliveMs` is how long the lease lives without a renewal, if known (default: 5,000).
   * It applies only until the first response.
   */
  async *keepAlive(
    id: bigint,
    options: { signal?: AbortSignal | undefined; aliveMs?: number | undefined } = {},
  ): AsyncGenerator<LeaseKeepAliveResponse, void, void> {
    const { signal, aliveMs = FIRST_TTL_MS } = options;
    signal?.throwIfAborted();
    removeListenerLimit(signal);
    const keepAlive = new KeepAlive(id, aliveMs);
    this.#keepAlives.add(keepAlive);
    this.#start();
    const onAbort = () => keepAlive.finish({ error: signal?.reason });
    signal?.addEventListener("abort", onAbort, { once: true });
    try {
      for (;;) {
        const response = keepAlive.responses.shift();
        if (response) yield response;
        else if (keepAlive.end) {
          if (keepAlive.end.error !== undefined) throw keepAlive.end.error;
          return;
        } else await keepAlive.wait();
      }
    } finally {
      signal?.removeEventListener("abort", onAbort);
      keepAlive.finish({});
      this.#keepAlives.delete(keepAlive);
      if (this.#keepAlives.size === 0) this.stop();
    }
  }

  /** Stops the shared stream and ends all keepAlive() iterations. Called when the client closes. */
  stop(): void {
    this.#stop?.abort();
    this.#stop = undefined;
    for (const keepAlive of this.#keepAlives) keepAlive.finish({});
  }

  /**
   * Starts the renewal loop unless it is running. Each run has its own signal, so stopping one cannot abort the next.
   */
  #start(): void {
    if (this.#stop) return;
    const stop = new AbortController();
    this.#stop = stop;
    void this.#run(stop.signal).finally(() => {
      if (this.#stop !== stop) return;
      this.#stop = undefined;
      // A lease was added while this run was ending.
      if ([...this.#keepAlives].some((keepAlive) => !keepAlive.end)) this.#start();
    });
  }

  async #run(signal: AbortSignal): Promise<void> {
    while (this.#keepAlives.size > 0 && !signal.aborted) {
      try {
        await this.#renewOn(await this.#client.duplex(Lease.methods.leaseKeepAlive, { signal }));
      } catch (error) {
        if (signal.aborted) return;
        if (this.#client.isStaleLogin(error)) await this.#client.renewLogin().catch(() => {});
        else if (!isBrokenConnection(error)) {
          for (const keepAlive of this.#keepAlives) keepAlive.finish({ error });
          return;
        }
      }
      await sleep(KEEP_ALIVE_TICK_MS, signal).catch(() => {});
    }
  }

  /** Renews all leases on one stream until it ends. */
  async #renewOn(stream: KeepAliveStream): Promise<void> {
    for (const keepAlive of this.#keepAlives) {
      keepAlive.nextSendMs = 0;
      keepAlive.sentMs = undefined;
    }
    const timer = setInterval(() => this.#sendDue(stream), KEEP_ALIVE_TICK_MS);
    try {
      this.#sendDue(stream);
      for await (const response of stream) {
        for (const keepAlive of this.#keepAlives)
          if (keepAlive.id === response.id) keepAlive.onResponse(response, performance.now());
      }
    } finally {
      clearInterval(timer);
      stream.cancel();
    }
  }

  #sendDue(stream: KeepAliveStream): void {
    const now = performance.now();
    for (const keepAlive of this.#keepAlives) {
      if (keepAlive.nextSendMs > now) continue;
      // If no response arrives, the request is repeated two ticks later.
      keepAlive.nextSendMs = now + 2 * KEEP_ALIVE_TICK_MS;
      keepAlive.sentMs ??= now;
      stream.write({ id: keepAlive.id });
    }
  }
}
