/** A client whose leases, sessions and locks are real, and whose network and cluster are simulated. Needs fake timers. */
import { EventEmitter, on } from "node:events";
import type { Client, MethodOf } from "../client.ts";
import { Session, type SessionClient, type SessionOptions } from "../concurrency/index.ts";
import { RpcError } from "../errors.ts";
import { LeaseClient } from "../lease.ts";
import type { CallOptions } from "../options.ts";
import { orAborted, sleep, untilTimeout } from "../retry.ts";
import { Code, EtcdError, type Init, Lease, type WatchCreateRequest, type WatchResponse } from "../wire/index.ts";
import { Model } from "./lock-model.ts";

/** The time after which pings end the calls on a dead connection. */
const DEAD_CONNECTION_MS = 30_000;

export class ExpiringModel extends Model {
  readonly #expiries = new Map<bigint, { readonly ttl: number; readonly timer?: NodeJS.Timeout }>();

  override answer(path: string, request: unknown): unknown {
    const response = super.answer(path, request);
    if (path !== Lease.methods.leaseGrant.path) return response;
    const { id, ttl } = response as { id: bigint; ttl: number };
    this.#expiries.set(id, { ttl });
    this.renew(id);
    return response;
  }

  override expire(id: bigint): void {
    this.#expiries.delete(id);
    super.expire(id);
  }

  isAlive(id: bigint): boolean {
    return this.#expiries.has(id);
  }

  /** Returns the TTL; 0 if the lease has ended. */
  renew(id: bigint): number {
    const { ttl = 0, timer } = this.#expiries.get(id) ?? {};
    clearTimeout(timer);
    if (ttl > 0) this.#expiries.set(id, { ttl, timer: setTimeout(() => this.expire(id), ttl * 1000) });
    return ttl;
  }
}

const REFUSALS = {
  "no leader": new EtcdError("NoLeader"),
  "missing role": new EtcdError("PermissionDenied"),
  "proxy restarts": new RpcError(Code.Unimplemented, "Received HTTP status code 404"),
};

export const FAULTS = [
  "no connection",
  "dead connection",
  "late requests",
  "late answers",
  "no leader",
  "missing role",
  "proxy restarts",
] as const;
export type Fault = (typeof FAULTS)[number];

interface Wire {
  isDead: boolean;
  askedMs?: number;
}

export class SimulatedLink implements SessionClient {
  readonly lease = new LeaseClient(this as unknown as Client);
  readonly kv = { watch: (request: Init<WatchCreateRequest>, options?: CallOptions) => this.#watch(request, options) };
  /** Leases that this client's user may not renew. */
  readonly forbidden = new Set<bigint>();
  streams = 0;
  readonly #model: ExpiringModel;
  readonly #messageMs: number;
  readonly #faultEndsMs = new Map<string, number>();
  #wire: Wire = { isDead: false };

  /** @param messageMs the time of each message; a stream sends one after the other, as on a busy event loop */
  constructor(model: ExpiringModel, messageMs = 2) {
    this.#model = model;
    this.#messageMs = messageMs;
  }

  /** A dead connection stays dead, but a new one works. */
  inject(fault: Fault, forMs: number): void {
    if (fault === "dead connection") this.#wire.isDead = true;
    else this.#faultEndsMs.set(fault, performance.now() + forMs);
  }

  #leftMs(fault: string): number {
    return Math.max(0, (this.#faultEndsMs.get(fault) ?? 0) - performance.now());
  }

  async #connect(signal: AbortSignal | undefined): Promise<Wire> {
    await sleep(this.#leftMs("no connection"), signal);
    return this.#wire;
  }

  async #travel(wire: Wire, fault: "late requests" | "late answers"): Promise<void> {
    await sleep(this.#messageMs + this.#leftMs(fault));
    if (wire.isDead) await sleep(DEAD_CONNECTION_MS);
    if (wire.isDead && wire === this.#wire) this.#wire = { isDead: false };
    if (wire.isDead || this.#leftMs("no connection") > 0) throw new RpcError(Code.Unavailable, "Connection dropped");
  }

  async #send(wire: Wire): Promise<void> {
    await this.#travel(wire, "late requests");
    for (const [fault, error] of Object.entries(REFUSALS)) if (this.#leftMs(fault) > 0) throw error;
  }

  call<Request, Response>(
    { path }: MethodOf<Request, Response>,
    request: Request,
    options: CallOptions = {},
  ): Promise<Response> {
    const exchange = async (wire: Wire): Promise<Response> => {
      await this.#send(wire);
      const response = this.#model.answer(path, request);
      await this.#travel(wire, "late answers");
      return response as Response;
    };
    return untilTimeout(options, async ({ signal }) => orAborted(exchange(await this.#connect(signal)), signal));
  }

  async *#watch(request: Init<WatchCreateRequest>, options: CallOptions = {}): AsyncIterable<WatchResponse> {
    for await (const response of this.#model.kv.watch(request, options)) {
      // A watch resumes by itself after a broken connection.
      const arrived = this.#travel(await this.#connect(options.signal), "late answers").catch(() => {});
      await orAborted(arrived, options.signal);
      yield response;
    }
  }

  /** Opens a stream of renewals. */
  async duplex(_method: unknown, { signal }: { readonly signal: AbortSignal }): Promise<unknown> {
    const wire = await this.#connect(signal);
    this.streams++;
    const events = new EventEmitter().on("error", () => {});
    const answers = on(events, "answer", { signal });
    let sent = Promise.resolve(0);
    let answered = Promise.resolve(true);

    const renew = async (id: bigint): Promise<number> => {
      signal.throwIfAborted();
      await this.#send(wire);
      if (this.forbidden.has(id)) throw REFUSALS["missing role"];
      return this.#model.renew(id);
    };
    return {
      write: ({ id }: { readonly id: bigint }): void => {
        const renewed = sent.then(() => renew(id));
        sent = renewed;
        renewed.catch(() => {});
        answered = answered.then(async () => {
          const ttl = await renewed;
          await this.#travel(wire, "late answers");
          return events.emit("answer", { id, ttl });
        });
        answered.catch((error: unknown) => events.emit("error", error));
      },
      async *[Symbol.asyncIterator](): AsyncIterator<unknown> {
        for await (const [answer] of answers) yield answer;
      },
    };
  }

  avoidSilentConnections(patienceMs: number): void {
    if (!this.#wire.isDead) return;
    this.#wire.askedMs ??= performance.now();
    if (performance.now() - this.#wire.askedMs >= patienceMs) this.#wire = { isDead: false };
  }

  isStaleLogin(): boolean {
    return false;
  }

  session(options: SessionOptions = { ttlSeconds: 10 }): Promise<Session> {
    return Session.open(this, options);
  }
}
