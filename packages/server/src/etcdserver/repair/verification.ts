/**
 * Compares a member's keys with those of the other members, after it has derived some of them itself: by a rebuild of
 * its database or index, or by presuming the result of a disputed entry (apply/disputes.ts). A marker file keeps that
 * duty across restarts. A member that is starting serves no client until the comparison has succeeded.
 */
import { requestTimeoutMs } from "../../config/index.ts";
import { hexId } from "../../lib/bytes.ts";
import { DamageError, DivergenceError } from "../../lib/damage.ts";
import type { Cluster, Member } from "../../membership/index.ts";
import type { MvccStore } from "../../mvcc/index.ts";
import type { Backend } from "../../storage/index.ts";
import type { Marker } from "../../storage/internal.ts";
import type { Environment } from "../environment.ts";
import { type PeerHash, requestHash } from "../jobs/corruption.ts";
import { VERIFICATION_RETRY_MS } from "../limits.ts";
import type { Transport } from "../transport.ts";

export interface VerificationDeps {
  readonly env: Pick<Environment, "clock" | "config" | "logger">;
  readonly backend: Pick<Backend, "flush">;
  readonly cluster: Pick<Cluster, "localId" | "members">;
  readonly store: Pick<MvccStore, "currentRevision" | "hashKv">;
  readonly transport: Pick<Transport, "activeSinceMs" | "hashKv" | "isDowngradeEnabled">;
  readonly marker: Marker;
  readonly stop: AbortSignal;
  leaderId(): bigint;
  /** Resolves when everything that the cluster had committed at the call is applied; may reject. */
  untilCurrent(): Promise<void>;
}

/** `difference` is undefined if the member has the same keys. */
interface Comparison {
  readonly id: bigint;
  readonly difference: string | undefined;
}

export class Verification {
  readonly #deps: VerificationDeps;
  #requests = 0;
  #running: Promise<void> | undefined;
  /** Revisions of members that lacked writes of this one in the last round. */
  #behind = new Map<bigint, number>();
  #timeoutMs: number;

  constructor(deps: VerificationDeps) {
    this.#deps = deps;
    this.#timeoutMs = requestTimeoutMs(deps.env.config);
  }

  get isNeeded(): boolean {
    return this.#deps.marker.isSet;
  }

  /** Makes a comparison necessary, also if one is running. Resolves when that is durable. */
  require(): Promise<void> {
    this.#requests++;
    return this.#deps.marker.set();
  }

  /** Waits for as long as no other member can be compared. Rejects with DivergenceError if the keys differ. */
  run(): Promise<void> {
    this.#running ??= this.#run().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #run(): Promise<void> {
    const { backend, env, marker, stop } = this.#deps;
    while (marker.isSet) {
      const requests = this.#requests;
      const isVerified = await this.#round();
      // What a crash takes back, the next start derives again.
      if (isVerified) await backend.flush();
      if (isVerified && requests === this.#requests) await marker.clear();
      // A hash reads a whole database, so further disputed entries share the next one.
      else await env.clock.sleep(isVerified ? this.#timeoutMs : VERIFICATION_RETRY_MS, stop);
    }
  }

  /** Returns false if no member could be compared. */
  async #round(): Promise<boolean> {
    const { cluster, env, leaderId } = this.#deps;
    const others = cluster.members().filter(({ id }) => id !== cluster.localId);
    if (others.every(({ isLearner }) => isLearner)) return true;
    const wasBehind = this.#behind;
    this.#behind = new Map();
    const results = await Promise.allSettled(others.map((member) => this.#compare(member, wasBehind.get(member.id))));
    const comparisons: Comparison[] = [];
    for (const result of results) {
      if (result.status === "rejected" && result.reason instanceof DamageError) throw result.reason;
      if (result.status === "fulfilled" && result.value) comparisons.push(result.value);
    }
    if (comparisons.length === 0 || this.#behind.size > 0) return false;
    const differences = comparisons.flatMap(({ difference }) => difference ?? []).join("; ");
    const equal = comparisons.filter(({ difference }) => difference === undefined).map(({ id }) => id);
    // The leader's snapshot would change nothing in a member that agrees with the leader.
    if (differences !== "" && !equal.includes(leaderId()))
      throw new DivergenceError(`its keys differ from the cluster's: ${differences}`);
    if (differences !== "") env.logger.error("the keys of another member differ from the leader's", { differences });
    env.logger.info("verified the database against other members", { "equal-member-ids": equal.map(hexId) });
    return true;
  }

  /** Returns undefined if the two members cannot be compared now. */
  async #compare(member: Member, wasBehindAt: number | undefined): Promise<Comparison | undefined> {
    const { store, stop, transport, untilCurrent } = this.#deps;
    const { id } = member;
    if (transport.activeSinceMs(id) === undefined) return undefined;
    await untilCurrent();
    const revision = store.currentRevision;
    // A linearizable read on that member, after which it has applied every entry that this one has.
    if ((await transport.isDowngradeEnabled(id)) === undefined) return undefined;
    const theirs = await this.#hashOf(member);
    if (!theirs) return undefined;
    const differs = (text: string): Comparison => ({ id, difference: `member ${hexId(id)} ${text}` });
    if (theirs.currentRevision < revision) {
      if (wasBehindAt === theirs.currentRevision)
        return differs(`is at revision ${theirs.currentRevision} instead of ${revision}`);
      // etcd 3.4 has no such read, and may only be late.
      this.#behind.set(id, theirs.currentRevision);
      return undefined;
    }
    await untilCurrent();
    if (store.currentRevision < theirs.currentRevision)
      return differs(`is at revision ${theirs.currentRevision} instead of ${store.currentRevision}`);
    // A revision that was just compacted has a hash only as the latest one.
    const at = store.currentRevision === theirs.currentRevision ? 0 : theirs.currentRevision;
    const own = await store.hashKv(at, { signal: stop });
    if (own.revision !== theirs.currentRevision || own.compactRevision !== theirs.compactRevision) return undefined;
    if (own.hash === theirs.hash) return { id, difference: undefined };
    return differs(`has the hash ${theirs.hash} instead of ${own.hash} at revision ${own.revision}`);
  }

  async #hashOf({ peerUrls }: Member): Promise<PeerHash | undefined> {
    const { env, stop, transport } = this.#deps;
    const timeoutMs = this.#timeoutMs;
    const deps = { clock: env.clock, requestTimeoutMs: timeoutMs, peerHashKv: transport.hashKv.bind(transport) };
    for (const url of peerUrls) {
      const startMs = env.clock.monotonicMs();
      try {
        return await requestHash(deps, url, 0, stop);
      } catch (error) {
        stop.throwIfAborted();
        env.logger.warn("failed hash kv request", { "remote-peer-endpoint": url, error });
        // The database may be too large for the time.
        if (env.clock.monotonicMs() - startMs >= timeoutMs / 2) this.#timeoutMs = 2 * timeoutMs;
      }
    }
    return undefined;
  }
}
