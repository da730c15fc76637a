// What every component of a member may use: time, logging, settings and the callbacks for metrics.
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/log.ts";
import type { Config } from "../config/index.ts";
import type { Audit } from "./audit/audit.ts";

/** Time, logging, settings and metrics of a member. */
export interface Environment {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly config: Config;
  readonly observer?: ServerObserver | undefined;
  /** Undefined unless the audit log is on. */
  readonly audit?: Audit | undefined;
}

/** Callbacks for recording metrics. */
export interface ServerObserver {
  /** A request was proposed. Not a metric: boot.ts uses it to slow down background work while clients write. */
  proposed?(): void;
  proposalFailed?(): void;
  leaderChanged?(hasLeader: boolean): void;
  /** A request was applied: its kind (`Put`, `LeaseGrant` ...), whether it succeeded, and how long it took. */
  requestApplied?(operation: string, isOk: boolean, durationMs: number): void;
  rangeRead?(isOk: boolean, durationMs: number): void;
  /** Returns whether a metric needs the next four callbacks. If not, hot paths do not read the clock for them. */
  isTiming?(): boolean;
  /** A read or a proposal ended. A proposal is successful once it is applied, whatever its result. */
  requestEnded?(type: string, isOk: boolean, durationMs: number): void;
  /** A watcher was sent events, a progress notification or its compaction. */
  watchResponseSent?(events: number, durationMs: number): void;
  /** The creation or cancellation of a watcher was answered. */
  watchControlSent?(durationMs: number): void;
  watchProgressTicked?(durationMs: number): void;
  slowApply?(): void;
  /** A ReadIndex round was repeated. */
  slowRead?(): void;
  readFailed?(): void;
  leaseGranted?(ttlSeconds: number): void;
  leaseRevoked?(): void;
  leaseRenewed?(): void;
  /** As the leader, this member found an expired lease and is about to propose its revocation. */
  leaseExpired?(): void;
  /** As the leader, this member sent a heartbeat late. */
  heartbeatLate?(): void;
  /** As the leader, this member promoted a learner, or refused to for this reason. */
  learnerPromoted?(refusal: string | undefined): void;
  /** The background scrub has verified all rows once more. */
  scrubbed?(): void;
  /** The installation of a snapshot from the leader began or ended. */
  installing?(isInstalling: boolean): void;
}
