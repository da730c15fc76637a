/**
 * Leases: a key attached to a lease is deleted when the lease expires or is revoked.
 *
 * ```ts
 * const { id } = await client.lease.grant(10);
 * await client.kv.put("alive", "yes", { lease: id });
 * for await (const { ttl } of client.lease.keepAlive(id)) console.log(`good for another ${ttl} s`);
 * ```
 *
 * See `renewals.ts` for how leases are kept alive.
 */
import type { Client } from "./client.ts";
import { hasKind, isBrokenConnection } from "./errors.ts";
import { stoppable } from "./iterators.ts";
import { KeptLease, type LeaseState } from "./kept-lease.ts";
import { ATTEMPTS_MAX } from "./limits.ts";
import { checked } from "./option-checks.ts";
import { type CallOptions, withDeadline } from "./options.ts";
import { Renewals } from "./renewals.ts";
import { sleep, waitWithin } from "./retry.ts";
import {
  EtcdError,
  Lease,
  type LeaseGrantResponse,
  type LeaseKeepAliveResponse,
  type LeaseLeasesResponse,
  type LeaseRevokeResponse,
  type LeaseTimeToLiveResponse,
} from "./wire/index.ts";

/** Pause between two attempts of a single renewal, as in etcd's client. */
const RENEW_ONCE_PAUSE_MS = 500;
/** TTL assumed until the first response reports the real one. */
const FIRST_TTL_MS = 5_000;

/** Client for etcd's Lease service. */
export class LeaseClient {
  readonly #client: Client;
  readonly #renewals: Renewals;

  constructor(client: Client) {
    this.#client = client;
    this.#renewals = new Renewals(client);
  }

  /** Grants a lease. The response holds the TTL that the server chose; an `id` of 0 lets the server choose the ID. */
  async grant(
    ttlSeconds: number,
    options: CallOptions & { id?: bigint | undefined } = {},
  ): Promise<LeaseGrantResponse> {
    checked({ ttlSeconds });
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
    const remaining = withDeadline(checked(options));
    for (let attempt = 1; ; attempt++) {
      let logins: number | undefined;
      try {
        const stream = await this.#client.duplex(Lease.methods.leaseKeepAlive, remaining());
        logins = stream.logins;
        stream.write({ id });
        for await (const response of stream) {
          if (response.ttl <= 0) throw new EtcdError("LeaseNotFound");
          return response;
        }
        throw new EtcdError("LeaseNotFound");
      } catch (error) {
        if (this.#client.isStaleLogin(error, options) && attempt < ATTEMPTS_MAX) {
          await waitWithin(remaining(), () => this.#client.renewLogin(logins));
        } else if (hasKind(error, "NotSupportedForLearner", "NoLeader")) {
          if (!this.#client.hasChoice(options) || attempt >= ATTEMPTS_MAX) throw error;
        } else if (!isBrokenConnection(error) && !hasKind(error, "NotPrimaryLessor")) throw error;
        const { timeoutMs: leftMs = Number.POSITIVE_INFINITY } = remaining();
        await sleep(Math.max(0, Math.min(RENEW_ONCE_PAUSE_MS, leftMs)), options.signal);
      }
    }
  }

  /**
   * Keeps a lease alive for as long as the caller iterates, and yields each response. Ends when the lease no longer
   * exists, when no renewal was confirmed within its TTL, or when the client closes; throws when the signal is aborted
   * or the server refuses the user. Once a renewal has succeeded, a refusal is thrown only if it lasts until the TTL is
   * over. `aliveMs` is how long the lease lives without a renewal, if known (default: 5,000). It applies only until the
   * first response.
   */
  keepAlive(
    id: bigint,
    options: { signal?: AbortSignal | undefined; aliveMs?: number | undefined } = {},
  ): AsyncGenerator<LeaseKeepAliveResponse, void, void> {
    // The shared stream would fail for all leases if it could not encode this one.
    checked({ lease: id });
    const { leaseState: state } = options as { readonly leaseState?: LeaseState }; // only a session passes it
    return stoppable(checked(options), ({ signal, aliveMs }) =>
      this.#keepAlive(id, aliveMs ?? FIRST_TTL_MS, state, signal),
    );
  }

  async *#keepAlive(
    id: bigint,
    aliveMs: number,
    state: LeaseState | undefined,
    signal: AbortSignal,
  ): AsyncGenerator<LeaseKeepAliveResponse, void, void> {
    signal.throwIfAborted();
    const keepAlive = new KeptLease(id, aliveMs, state);
    this.#renewals.add(keepAlive);
    const onAbort = () => keepAlive.finish({ error: signal.reason });
    signal.addEventListener("abort", onAbort, { once: true });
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
      signal.removeEventListener("abort", onAbort);
      this.#renewals.remove(keepAlive);
    }
  }

  /** Stops the shared streams and ends all keepAlive() iterations. Called when the client closes. */
  stop(): void {
    this.#renewals.stop();
  }
}
