/**
 * Renews a group of leases over one stream. If a renewal is overdue, it is also sent on a further stream, which goes to
 * the next member, or over a new connection if the present one is silent. The older streams stay open, as the whole
 * cluster may be slow; the first to answer everything is kept.
 */
import type { Client, Duplex } from "./client.ts";
import { codeOf, hasKind, isClosedError } from "./errors.ts";
import type { KeptLease } from "./kept-lease.ts";
import { RENEWAL_PATIENCE_MS, RENEWAL_STREAMS_MAX } from "./limits.ts";
import type { StreamBudget } from "./stream-budget.ts";
import { Code, type Init, Lease, type LeaseKeepAliveRequest, type LeaseKeepAliveResponse } from "./wire/index.ts";

/** Codes with which a member or a proxy refuses this client. During an election, members send many others. */
const REFUSAL_CODES: ReadonlySet<number> = new Set([
  Code.InvalidArgument,
  Code.PermissionDenied,
  Code.FailedPrecondition,
  Code.Unimplemented,
  Code.Unauthenticated,
]);

interface Stream {
  readonly stop: AbortController;
  readonly openedMs: number;
  /** Undefined while it waits for a connection. */
  duplex?: Duplex<Init<LeaseKeepAliveRequest>, LeaseKeepAliveResponse>;
  /** Send times of the unanswered renewals, oldest first. */
  readonly sentMs: Map<bigint, number>;
  /** 0 until the first answer. */
  answeredMs: number;
}

export class RenewalLane {
  /** When the latest stream was opened. */
  openedMs: number | undefined;
  readonly #client: Client;
  readonly #budget: StreamBudget;
  readonly #leases = new Map<bigint, Set<KeptLease>>();
  /** Oldest first. */
  #streams: Stream[] = [];

  constructor(client: Client, budget: StreamBudget) {
    this.#client = client;
    this.#budget = budget;
  }

  get size(): number {
    return this.#leases.size;
  }

  has(id: bigint): boolean {
    return this.#leases.has(id);
  }

  add(lease: KeptLease): void {
    this.#leases.set(lease.id, (this.#leases.get(lease.id) ?? new Set()).add(lease));
  }

  remove(lease: KeptLease): void {
    const consumers = this.#leases.get(lease.id);
    if (!consumers?.delete(lease)) return;
    if (consumers.size === 0) this.#leases.delete(lease.id);
    if (this.#leases.size === 0) this.stop();
  }

  /** Closes the streams and ends all consumers, with an error if one is given. */
  stop(error?: unknown): void {
    this.#keepOnly(() => false);
    for (const lease of this.#consumers()) lease.finish({ error });
    this.#leases.clear();
  }

  *#consumers(): Iterable<KeptLease> {
    for (const consumers of this.#leases.values()) yield* consumers;
  }

  #keepOnly(isKept: (stream: Stream, index: number) => boolean): void {
    this.#streams = this.#streams.filter((stream, index) => isKept(stream, index) || stream.stop.abort());
  }

  get needsStream(): boolean {
    const newest = this.#streams.at(-1);
    return !newest || this.#isOverdue(newest);
  }

  get hasDue(): boolean {
    const nowMs = performance.now();
    return [...this.#consumers()].some(({ nextSendMs, end }) => !end && nextSendMs <= nowMs);
  }

  /** Opens a stream, if the budget allows it. */
  open(): void {
    const newest = this.#streams.at(-1);
    if (newest) this.#client.avoidSilentConnections(this.#patienceMs(newest));

    const stream: Stream = {
      stop: new AbortController(),
      openedMs: performance.now(),
      sentMs: new Map(),
      answeredMs: 0,
    };
    const giveUp = (): void =>
      this.#keepOnly((other, index) => other !== stream || index === 0 || other.answeredMs > 0);
    const takeTurn = (): boolean =>
      newest ? this.#budget.takeTry(this.#patienceMs(newest), giveUp) : this.#budget.takeReplacement();
    const isFree = this.openedMs === undefined || this.#budget.isPromising(this.openedMs);
    if (!isFree && !takeTurn()) return;

    if (this.#streams.length >= RENEWAL_STREAMS_MAX) this.#keepOnly((_stream, index) => index !== 1);
    this.openedMs = stream.openedMs;
    this.#streams.push(stream);
    void this.#run(stream);
  }

  sendDue(): void {
    for (const stream of this.#streams) this.#sendDue(stream);
  }

  /** A stream that works through a long queue of renewals is not overdue. */
  #isOverdue(stream: Stream): boolean {
    const [oldestMs = Number.POSITIVE_INFINITY] = stream.sentMs.values();
    return performance.now() - Math.max(oldestMs, stream.answeredMs) >= this.#patienceMs(stream);
  }

  /** The shortest counts, because a lease with a short TTL may wait behind one with a long TTL. */
  #patienceMs({ sentMs }: Stream): number {
    let leastMs = RENEWAL_PATIENCE_MS;
    for (const id of sentMs.keys()) {
      for (const { patienceMs } of this.#leases.get(id) ?? []) leastMs = Math.min(leastMs, patienceMs);
    }
    return leastMs;
  }

  #sendDue({ duplex, sentMs }: Stream): void {
    if (!duplex) return;
    const nowMs = performance.now();
    for (const [id, consumers] of this.#leases) {
      for (const { nextSendMs, end } of consumers) {
        if (end || nextSendMs > nowMs || sentMs.has(id)) continue;
        sentMs.set(id, nowMs);
        duplex.write({ id });
      }
    }
  }

  async #run(stream: Stream): Promise<void> {
    const { signal } = stream.stop;
    try {
      stream.duplex = await this.#client.duplex(Lease.methods.leaseKeepAlive, { signal, requireLeader: true });
      this.#sendDue(stream);
      for await (const response of stream.duplex) this.#onResponse(stream, response);
    } catch (error) {
      if (!signal.aborted) await this.#onError(stream, error);
    }
    this.#keepOnly((other) => other !== stream);
  }

  #onResponse(stream: Stream, response: LeaseKeepAliveResponse): void {
    const sentMs = stream.sentMs.get(response.id);
    if (sentMs === undefined) return;
    stream.sentMs.delete(response.id);
    if (stream.answeredMs === 0 && this.#streams.every(({ answeredMs }) => answeredMs <= stream.openedMs))
      this.#budget.noteHelped();
    stream.answeredMs = performance.now();
    for (const lease of this.#leases.get(response.id) ?? []) lease.onResponse(response, sentMs);
    if (stream.sentMs.size === 0 && this.#streams.length > 1 && !stream.stop.signal.aborted) {
      this.#keepOnly((other) => other === stream);
    }
  }

  async #onError({ duplex, sentMs }: Stream, error: unknown): Promise<void> {
    if (isClosedError(error)) return this.stop(error);
    if (this.#client.isStaleLogin(error)) {
      this.#noteFailure(error);
      return this.#client.renewLogin(duplex?.logins).catch((failure: unknown) => this.#noteFailure(failure));
    }

    const code = codeOf(error);
    const isWrongMember = hasKind(error, "NotSupportedForLearner") && this.#client.hasChoice();
    if (isWrongMember || (code !== undefined && !REFUSAL_CODES.has(code))) return this.#noteFailure(error);

    // Members answer in order, so a missing permission concerns the oldest renewal.
    const [id] = sentMs.keys();
    const refused = id !== undefined && code === Code.PermissionDenied ? this.#moveToEnd(id) : this.#consumers();
    for (const lease of refused) lease.onRefusal(error);
  }

  #noteFailure(error: unknown): void {
    for (const lease of this.#consumers()) lease.onFailure(error);
  }

  /** Lets the other leases go first on the next stream, which this one may end again. Returns its consumers. */
  #moveToEnd(id: bigint): Iterable<KeptLease> {
    const consumers = this.#leases.get(id);
    this.#leases.delete(id);
    if (consumers) this.#leases.set(id, consumers);
    return consumers ?? [];
  }
}
