// The current leader as seen by this member: who it is, whether this member can still act as leader, and its transfer.
import { EtcdError } from "@etcd-ts/client/wire";
import { hexId } from "../lib/bytes.ts";
import type { Clock } from "../lib/clock.ts";
import { failpoint } from "../lib/failpoint.ts";
import { goDuration } from "../lib/go-format.ts";
import type { Logger } from "../lib/log.ts";
import { quorumOf } from "../lib/quorum.ts";
import type { Cluster } from "../membership/index.ts";
import type { RequestContext } from "./api-types.ts";
import { APPLIED_INDEX_WAIT_MS } from "./limits.ts";
import type { RaftLoop } from "./raft-loop.ts";
import type { ReadIndex } from "./read-index.ts";
import { electionTimeoutMs, requestTimeoutMs, type Config } from "../config/index.ts";
import type { Transport } from "./transport.ts";
import type { IndexWaiters } from "./waiters.ts";

export interface LeadershipDeps {
  readonly config: Config;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly cluster: Cluster;
  readonly transport: Pick<Transport, "activeSinceMs">;
  readonly readIndex: Pick<ReadIndex, "confirmLeader">;
  readonly applied: IndexWaiters;
  /** Aborted when the server stops. */
  readonly stop: AbortSignal;
}

export class Leadership {
  readonly #deps: LeadershipDeps;
  readonly #raft: () => RaftLoop;
  readonly #localId: bigint;
  /** Start on the monotonic clock. */
  #electedAtMs = Number.NEGATIVE_INFINITY;
  readonly #raftLogger: Logger;
  /** Leader ID in the last leader-change log line. */
  #loggedLeaderId = 0n;

  constructor(deps: LeadershipDeps, raft: () => RaftLoop) {
    this.#deps = deps;
    this.#raft = raft;
    this.#localId = deps.cluster.localId;
    this.#raftLogger = deps.logger.named?.("raft") ?? deps.logger;
  }

  /** 0 without a leader. */
  get leaderId(): bigint {
    return this.#raft().leaderId;
  }

  get isLocal(): boolean {
    return this.#raft().isLeader;
  }

  changed(leaderId: bigint): void {
    this.#logChange(leaderId);
    if (leaderId !== 0n) this.#electedAtMs = this.#deps.clock.monotonicMs();
  }

  #logChange(leaderId: bigint): void {
    const [local, before, now] = [this.#localId, this.#loggedLeaderId, leaderId].map(hexId);
    const term = `at term ${this.#raft().term}`;
    if (leaderId === 0n) this.#raftLogger.info(`raft.node: ${local} lost leader ${before} ${term}`);
    else if (this.#loggedLeaderId === 0n) this.#raftLogger.info(`raft.node: ${local} elected leader ${now} ${term}`);
    else this.#raftLogger.info(`raft.node: ${local} changed leader from ${before} to ${now} ${term}`);
    this.#loggedLeaderId = leaderId;
  }

  /** Returns the error for a request that got no result in time; its text names the probable cause. */
  timeoutError(startMs: number): Error {
    const { config, cluster } = this.#deps;
    if (startMs > this.#electedAtMs - 2 * electionTimeoutMs(config) && startMs < this.#electedAtMs) {
      return new EtcdError("TimeoutDueToLeaderFail");
    }
    const { leaderId } = this;
    if (this.isLocal) {
      const voters = cluster.votingMembers().length;
      if (this.connectedVoters(startMs) < quorumOf(voters)) return new EtcdError("TimeoutDueToConnectionLost");
    } else if (leaderId !== 0n && !this.#isConnectedSince(leaderId, startMs)) {
      return new EtcdError("TimeoutDueToConnectionLost");
    }
    return new EtcdError("Timeout");
  }

  /** Returns the number of voters, including this one, that have been connected without a break since `sinceMs`. */
  connectedVoters(sinceMs: number): number {
    return this.#deps.cluster.votingMembers().filter(({ id }) => this.#isConnectedSince(id, sinceMs)).length;
  }

  #isConnectedSince(id: bigint, sinceMs: number): boolean {
    if (id === this.#localId) return true;
    const activeSince = this.#deps.transport.activeSinceMs(id);
    return activeSince !== undefined && activeSince <= sinceMs;
  }

  /** Returns whether the raft loop's clock is running; after a pause, another leader may have been elected. */
  hasTicked(): boolean {
    return this.#raft().hasTickedWithin(3 * this.#deps.config.tickMs);
  }

  /** Confirms leadership with a quorum if the clock was paused. */
  async isConfirmed(): Promise<boolean> {
    if (this.hasTicked()) return true;
    const { logger, readIndex } = this.#deps;
    try {
      await readIndex.confirmLeader();
    } catch (error) {
      logger.warn("Failed to check current member's leadership", { error });
      return false;
    }
    if (this.isLocal) return true;
    logger.warn("Current member isn't a leader", {
      "local-member-id": hexId(this.#localId),
      "new-lead": hexId(this.leaderId),
    });
    return false;
  }

  hasAppliedAll(): boolean {
    return this.#raft().committedIndex <= this.#deps.applied.reached;
  }

  /** Waits until everything committed before the call has been applied. */
  async waitApplied(limitMs = APPLIED_INDEX_WAIT_MS): Promise<void> {
    const { applied, clock } = this.#deps;
    const index = this.#raft().committedIndex;
    if (index <= applied.reached) return;
    await applied.waitAtMost(index, limitMs, clock);
  }

  /**
   * Asks the leader, and waits for one if there is none, until `request` returns a value other than undefined.
   *
   * @throws EtcdError Timeout or NoLeader after the request timeout
   */
  async ask<T>(request: (leaderId: bigint) => Promise<T | undefined>, ctx: RequestContext): Promise<T> {
    const { clock, config } = this.#deps;
    const deadlineMs = clock.monotonicMs() + requestTimeoutMs(config);
    for (;;) {
      const answer = await request(await this.#waitLeader(deadlineMs, ctx));
      if (answer !== undefined) return answer;
      if (clock.monotonicMs() >= deadlineMs) throw new EtcdError("Timeout");
      await clock.sleep(50, ctx.signal);
    }
  }

  async #waitLeader(deadlineMs: number, ctx: RequestContext): Promise<bigint> {
    const { clock, config, stop } = this.#deps;
    while (this.leaderId === 0n) {
      const leftMs = deadlineMs - clock.monotonicMs();
      if (leftMs <= 0) throw new EtcdError("NoLeader");
      if (stop.aborted) throw new EtcdError("Stopped");
      await clock.sleep(Math.min(electionTimeoutMs(config), leftMs), ctx.signal);
    }
    return this.leaderId;
  }

  /** @throws EtcdError TimeoutLeaderTransfer if the signal is aborted first */
  async transfer(to: bigint, signal: AbortSignal | undefined): Promise<void> {
    const { clock, cluster, config, logger, stop } = this.#deps;
    const target = cluster.member(to);
    failpoint("afterIsMemberExist");
    if (!target || target.isLearner) throw new EtcdError("BadLeaderTransferee");
    const startMs = clock.monotonicMs();
    const from = this.leaderId;
    logger.info("leadership transfer starting", {
      "local-member-id": hexId(this.#localId),
      "current-leader-member-id": hexId(from),
      "transferee-member-id": hexId(to),
    });
    this.#raft().call((node) => node.transferLeadership(to));
    while (this.leaderId !== to) {
      try {
        await clock.sleep(config.tickMs, signal);
      } catch {
        throw new EtcdError("TimeoutLeaderTransfer");
      }
      if (stop.aborted) throw new EtcdError("Stopped");
    }
    logger.info("leadership transfer finished", {
      "local-member-id": hexId(this.#localId),
      "old-leader-member-id": hexId(from),
      "new-leader-member-id": hexId(to),
      took: goDuration(clock.monotonicMs() - startMs),
    });
  }

  /** Transfers leadership before a stop, to the voter that has been connected longest. */
  async handOver(): Promise<void> {
    const { clock, cluster, config, logger, transport } = this.#deps;
    const fields = {
      "local-member-id": hexId(this.#localId),
      "current-leader-member-id": hexId(this.leaderId),
    };
    if (!this.isLocal) {
      logger.info("skipped leadership transfer; local server is not leader", fields);
      return;
    }
    const others = cluster.votingMembers().filter((member) => member.id !== this.#localId);
    if (others.length === 0) {
      logger.info("skipped leadership transfer for single voting member cluster", fields);
      return;
    }
    let target: { readonly id: bigint; readonly sinceMs: number } | undefined;
    for (const { id } of others) {
      const sinceMs = transport.activeSinceMs(id);
      if (sinceMs !== undefined && (!target || sinceMs < target.sinceMs)) target = { id, sinceMs };
    }
    const deadline = new AbortController();
    const timer = clock.after(requestTimeoutMs(config), () => deadline.abort());
    try {
      if (!target) throw new EtcdError("Unhealthy");
      await this.transfer(target.id, deadline.signal);
    } catch (error) {
      logger.warn("leadership transfer failed", { "local-member-id": hexId(this.#localId), error });
    } finally {
      timer.cancel();
    }
  }
}
