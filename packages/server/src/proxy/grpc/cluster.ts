/**
 * Cluster service of the proxy. If an address is advertised, MemberList returns proxies instead of members: all that
 * have registered under `--resolver-prefix`, or else only this one.
 */
import { hostname } from "node:os";
import type { Cache, Keyspace } from "@etcd-ts/client";
import { Cluster } from "@etcd-ts/client/wire";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/log.ts";
import type { ServiceRegistration } from "../../rpc/index.ts";
import { forwardingService, type Upstream } from "./upstream.ts";

const RETRY_PAUSE_MS = 1000;

/** What a background task of the proxy needs. The signal is aborted when the proxy stops. */
export interface TaskDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

interface RegistrationOptions extends TaskDeps {
  readonly keys: Keyspace;
  readonly prefix: string;
  readonly ttlSeconds: number;
  /** The address that clients of this proxy use. */
  readonly address: string;
}

/** Registrations under `--resolver-prefix`: keeps this proxy registered and tracks all registered proxies. */
export class Registrations {
  #known: Cache | undefined;

  constructor(options: RegistrationOptions) {
    void this.#repeat(options, "failed to create a session", () => this.#register(options));
    void this.#repeat(options, "failed to establish endpoint watch", () => this.#follow(options));
  }

  list(): readonly { readonly name: string; readonly address: string }[] {
    return [...(this.#known ?? [])].flatMap((entry) => {
      try {
        const { Addr, Metadata } = entry.json<{ Addr: string; Metadata: string }>();
        return { name: (JSON.parse(Metadata) as { name: string }).name, address: Addr };
      } catch {
        return []; // not written by a proxy
      }
    });
  }

  async #repeat({ clock, logger, signal }: TaskDeps, failureMessage: string, run: () => Promise<void>) {
    while (!signal.aborted) {
      await run().catch((error: unknown) => logger.warn(failureMessage, { error }));
      await clock.sleep(RETRY_PAUSE_MS, signal).catch(() => {});
    }
  }

  /** Registers with a lease, in the format of etcd's client; resolves when the lease is lost. */
  async #register({ keys, prefix, ttlSeconds, address, logger, signal }: RegistrationOptions) {
    await using session = await keys.session({ ttlSeconds, signal });
    const value = { Op: 0, Addr: address, Metadata: JSON.stringify({ name: hostname() }) };
    await keys.put(`${prefix}/${address}`, JSON.stringify(value), { lease: session.leaseId, signal });
    logger.info("registered session with lease", { addr: address, "lease-ttl": ttlSeconds });
    await session.lost;
    logger.warn("session expired; possible network partition or server restart");
    logger.warn("creating a new session to rejoin");
  }

  /** Keeps the list of registrations up to date until its watch fails. */
  async #follow({ keys, prefix, signal }: RegistrationOptions) {
    await using known = await keys.cache(`${prefix}/`, { signal });
    try {
      for await (const current of known) this.#known = current;
    } finally {
      this.#known = undefined;
    }
  }
}

/** @param address the address that clients of this proxy use; empty: clients see the members of the cluster */
export function clusterService(
  upstream: Upstream,
  address: string,
  registrations: Registrations | undefined,
): ServiceRegistration {
  const { service, handlers } = forwardingService(Cluster, upstream);
  if (address === "") return { service, handlers };
  const memberList = () => {
    const registered = registrations?.list() ?? [];
    const proxies = registered.length > 0 ? registered : [{ name: hostname(), address }];
    return { members: proxies.map((proxy) => ({ name: proxy.name, clientUrls: [proxy.address] })) };
  };
  return { service, handlers: { ...handlers, memberList } };
}
