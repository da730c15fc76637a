// Dependencies of the server, the components that it shares, and its callbacks for metrics.
import type { Auth } from "../auth/index.ts";
import type { Lessor } from "../lease/index.ts";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/log.ts";
import type { Cluster } from "../membership/index.ts";
import type { MvccStore } from "../mvcc/index.ts";
import type { RawNode } from "../raft/index.ts";
import type { Backend, BoltExport, ExportOptions } from "../storage/index.ts";
import type { Access } from "./access.ts";
import type { AlarmStore } from "./apply/alarms.ts";
import type { Quota } from "./apply/quota.ts";
import type { Bootstrapped } from "./bootstrap.ts";
import type { Headers } from "./headers.ts";
import type { Leadership } from "./leadership.ts";
import type { MemberDisk } from "./member-disk.ts";
import type { Proposals } from "./proposals.ts";
import type { Config } from "../config/index.ts";
import type { ReadIndex } from "./read-index.ts";
import type { Reads } from "./reads.ts";
import type { ReceivedDatabases } from "./received-databases.ts";
import type { RequestIds } from "./request-ids.ts";
import type { Transport } from "./transport.ts";
import type { IndexWaiters } from "./waiters.ts";

/** This member has been removed from its cluster. */
export class MemberRemovedError extends Error {
  override readonly name = "MemberRemovedError";

  constructor() {
    super("the member has been permanently removed from the cluster");
  }
}

/** Time, logging, settings and metrics of a member. */
export interface Environment {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly config: Config;
  readonly observer?: ServerObserver | undefined;
}

/** Replicated state that committed entries are applied to, and the limit on its size. */
export interface StateMachine {
  readonly backend: Backend;
  readonly store: MvccStore;
  readonly lessor: Lessor;
  readonly auth: Auth;
  readonly cluster: Cluster;
  readonly alarms: AlarmStore;
  readonly quota: Quota;
}

/** Raft node of this member, with its log in memory and on disk. */
export interface LocalRaft {
  readonly node: RawNode;
  readonly storage: Bootstrapped["storage"];
  readonly disk: MemberDisk;
}

/** Position in the log at which apply resumes after a start. */
export type ApplyStart = Pick<Bootstrapped, "snapshotIndex" | "confState" | "consistentIndex">;

/** Modules used by the server; the caller that opened them must close them. */
export interface ServerDeps {
  readonly env: Environment;
  /** The server adds the alarms and the quota. */
  readonly state: Omit<StateMachine, "alarms" | "quota">;
  readonly raft: LocalRaft;
  readonly start: ApplyStart;
  readonly transport: Transport;
  /** Opens the current backend as a `.db` file of etcd. */
  exportImage(options: ExportOptions): Promise<BoltExport>;
  readonly received: Pick<ReceivedDatabases, "take" | "release">;
}

/** Components that the server creates once. Each consumer picks the ones that it needs. */
export interface Components {
  readonly access: Access;
  readonly applied: IndexWaiters;
  readonly headers: Headers;
  readonly ids: RequestIds;
  readonly leadership: Leadership;
  readonly proposals: Proposals;
  readonly readIndex: ReadIndex;
  readonly reads: Reads;
  readonly transport: Transport;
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
