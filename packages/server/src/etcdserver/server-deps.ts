// Dependencies of the server, and its callbacks for metrics.
import type { Auth } from "../auth/index.ts";
import type { Lessor } from "../lease/index.ts";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/log.ts";
import type { Cluster } from "../membership/index.ts";
import type { MvccStore } from "../mvcc/index.ts";
import type { ConfState } from "../pb/raftpb.ts";
import type { MemoryStorage, RawNode } from "../raft/index.ts";
import type { Backend, BoltExport, ExportOptions } from "../storage/index.ts";
import type { RaftDisk } from "./raft-loop.ts";
import type { Config } from "../config/index.ts";
import type { ReceivedDatabases } from "./received-databases.ts";
import type { SnapshotDisk } from "./snapshotter.ts";

/** This member has been removed from its cluster. */
export class MemberRemovedError extends Error {
  override readonly name = "MemberRemovedError";

  constructor() {
    super("the member has been permanently removed from the cluster");
  }
}

/** Components used by the server; the caller that opened them must close them. */
export interface ServerDeps {
  readonly config: Config;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly cluster: Cluster;
  readonly backend: Backend;
  readonly store: MvccStore;
  readonly lessor: Lessor;
  readonly auth: Auth;
  readonly node: RawNode;
  readonly storage: MemoryStorage;
  readonly disk: RaftDisk & SnapshotDisk;
  /** Index of the snapshot that the member starts from; 0 without one. */
  readonly snapshotIndex: number;
  readonly confState: ConfState;
  readonly consistentIndex: number;
  /** Opens the current backend as a `.db` file of etcd. */
  exportImage(options: ExportOptions): Promise<BoltExport>;
  readonly received: Pick<ReceivedDatabases, "take" | "release">;
  observer?: ServerObserver | undefined;
}

/** Callbacks for recording metrics. */
export interface ServerObserver {
  proposed?(): void;
  proposalFailed?(): void;
  leaderChanged?(hasLeader: boolean): void;
  /** A request was applied: its kind (`Put`, `LeaseGrant` ...), whether it succeeded, and how long it took. */
  requestApplied?(operation: string, isOk: boolean, durationMs: number): void;
  rangeRead?(isOk: boolean, durationMs: number): void;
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
  /** The installation of a snapshot from the leader began or ended. */
  installing?(isInstalling: boolean): void;
}
