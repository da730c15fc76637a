/**
 * Lease service of the proxy. All clients with the same token renew their leases over one stream to the cluster, and
 * simultaneous renewals of a lease are sent once. A broken stream is replaced without the clients noticing.
 */
import { type Client, type Duplex, EtcdError } from "@etcd-ts/client";
import { isBrokenConnection } from "@etcd-ts/client/internal";
import { type Init, Lease, type LeaseKeepAliveRequest, type LeaseKeepAliveResponse } from "@etcd-ts/client/wire";
import type { Clock } from "../../lib/clock.ts";
import { OrderedAnswers, type ServiceHandlers, type ServiceRegistration, serve } from "../../rpc/index.ts";
import { WAITING_RENEWALS_MAX } from "./limits.ts";
import { forwardingService, optionsOf, tokenOf, type Upstream } from "./upstream.ts";

const RECONNECT_PAUSE_MS = 100;

/** Returns whether another member, or the same one after an election, may renew the lease. */
const isMemberState = (error: unknown): boolean =>
  error instanceof EtcdError && ["NoLeader", "NotPrimaryLessor", "NotSupportedForLearner"].includes(error.kind);

/** Renewals over one stream to the cluster. */
class SharedRenewals {
  readonly #client: Client;
  readonly #clock: Clock;
  readonly #token: string | undefined;
  readonly #stop = new AbortController();
  readonly #waiting = new Map<bigint, PromiseWithResolvers<LeaseKeepAliveResponse>>();
  #stream: Duplex<Init<LeaseKeepAliveRequest>, LeaseKeepAliveResponse> | undefined;
  #isRunning = false;
  /** Number of client streams that share this stream to the cluster. */
  users = 0;

  constructor(client: Client, clock: Clock, token: string | undefined) {
    this.#client = client;
    this.#clock = clock;
    this.#token = token;
  }

  renew(id: bigint): Promise<LeaseKeepAliveResponse> {
    let renewal = this.#waiting.get(id);
    if (!renewal) {
      renewal = Promise.withResolvers();
      renewal.promise.catch(() => {}); // all clients that wait for it may have gone
      this.#waiting.set(id, renewal);
      this.#stream?.write({ id });
      if (!this.#isRunning) void this.#run();
    }
    return renewal.promise;
  }

  /** Fails the renewals that wait, so that they stop counting towards {@link WAITING_RENEWALS_MAX}. */
  close(): void {
    this.#stop.abort();
    this.#fail(this.#stop.signal.reason);
  }

  /** Opens the stream, and reopens it after it ends as long as a client waits for a response. */
  async #run(): Promise<void> {
    const { signal } = this.#stop;
    this.#isRunning = true;
    while (!signal.aborted && this.#waiting.size > 0) {
      try {
        const options = { token: this.#token, signal, requireLeader: true };
        const stream = await this.#client.duplex(Lease.methods.leaseKeepAlive, options);
        this.#stream = stream;
        for (const id of this.#waiting.keys()) stream.write({ id });
        for await (const response of stream) {
          this.#waiting.get(response.id)?.resolve(response);
          this.#waiting.delete(response.id);
        }
      } catch (error) {
        if (signal.aborted) break;
        if (!isBrokenConnection(error) && !isMemberState(error)) this.#fail(error);
      }
      this.#stream = undefined;
      await this.#clock.sleep(RECONNECT_PAUSE_MS, signal).catch(() => {});
    }
    this.#isRunning = false;
  }

  #fail(error: unknown): void {
    for (const renewal of this.#waiting.values()) renewal.reject(error);
    this.#waiting.clear();
  }
}

export function leaseService(upstream: Upstream, clock: Clock, namespace: Uint8Array): ServiceRegistration {
  const { client } = upstream;
  const byToken = new Map<string | undefined, SharedRenewals>();
  const answers = new OrderedAnswers(() => WAITING_RENEWALS_MAX);
  const forwarding = forwardingService(Lease, upstream).handlers as ServiceHandlers<typeof Lease>;
  return serve(Lease, {
    ...forwarding,
    /** Returns only the keys of the namespace. */
    async leaseTimeToLive(request, call) {
      const response = await client.call(Lease.methods.leaseTimeToLive, request, optionsOf(call));
      const keys = response.keys
        .filter((key) => Buffer.compare(key.subarray(0, namespace.length), namespace) === 0)
        .map((key) => key.subarray(namespace.length));
      return { ...response, keys };
    },
    async leaseKeepAlive(requests, out, call) {
      const token = tokenOf(call.metadata);
      const renewals = byToken.get(token) ?? new SharedRenewals(client, clock, token);
      byToken.set(token, renewals);
      renewals.users++;
      try {
        await answers.serve({ requests, out, call }, ({ id }) => renewals.renew(id));
      } finally {
        renewals.users--;
        if (renewals.users === 0) {
          byToken.delete(token);
          renewals.close();
        }
      }
    },
  });
}
