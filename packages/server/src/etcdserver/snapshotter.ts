/**
 * Takes a raft snapshot every `snapshotCount` entries and truncates the log. The order of steps makes this crash-safe:
 *
 *   1. flush the backend: everything written by the entries so far is durable in LMDB;
 *   2. write and sync the `.snap` file (members and cluster version, as etcd's v2 store);
 *   3. write its record to the WAL, durably: from now on, a restart begins here;
 *   4. release earlier WAL segments, and compact the in-memory log except for entries that slow followers may still
 *   need.
 *
 * After a crash between two steps, the previous snapshot is used, and the WAL after it still exists.
 */
import type { Config } from "../config/index.ts";
import { hexId } from "../lib/bytes.ts";
import { goDuration } from "../lib/go-format.ts";
import type { Cluster } from "../membership/index.ts";
import type { ConfState } from "../pb/raftpb.ts";
import type { RawNode } from "../raft/index.ts";
import { FILE_PURGE_INTERVAL_MS, SNAPSHOT_CATCH_UP_MS } from "./limits.ts";
import type { MemberDisk } from "./member-disk.ts";
import type { ServerDeps } from "./server-deps.ts";
import type { Transport } from "./transport.ts";

export type SnapshotDisk = Omit<MemberDisk, "save" | "saveSnapshot">;

export interface SnapshotterDeps
  extends Pick<ServerDeps, "backend" | "clock" | "logger" | "snapshotIndex" | "storage"> {
  readonly disk: SnapshotDisk;
  readonly cluster: Pick<Cluster, "forcedSnapshots" | "localId" | "v2StoreBytes">;
  readonly config: Pick<Config, "snapshotCount" | "snapshotCatchupEntries">;
  readonly transport: Pick<Transport, "activeSinceMs" | "snapshotsInFlight">;
  readonly node: Pick<RawNode, "status">;
  failed(error: unknown): void;
}

export class Snapshotter {
  readonly #deps: SnapshotterDeps;
  #snapshotIndex: number;
  /** {@link Cluster.forcedSnapshots} at the last snapshot. */
  #forcedSnapshots = 0;
  #running: Promise<void> | undefined;
  /** Followers that have recently received a snapshot, with the time on the monotonic clock. */
  readonly #receivers = new Map<bigint, number>();
  readonly #stop = new AbortController();

  constructor(deps: SnapshotterDeps) {
    this.#deps = deps;
    this.#snapshotIndex = deps.snapshotIndex;
  }

  get snapshotIndex(): number {
    return this.#snapshotIndex;
  }

  /**
   * Starts a snapshot if enough entries have been applied since the last one, or if a new cluster version needs one.
   * Must be called between two entries.
   */
  appliedTo(index: number, confState: ConfState): void {
    const { cluster, config, logger } = this.#deps;
    const { snapshotCount } = config;
    const isDue = !this.#running && index - this.#snapshotIndex > snapshotCount;
    if (!isDue && cluster.forcedSnapshots === this.#forcedSnapshots) return;
    logger.info("triggering snapshot", {
      "local-member-id": hexId(cluster.localId),
      "local-member-applied-index": index,
      "local-member-snapshot-index": this.#snapshotIndex,
      "local-member-snapshot-count": snapshotCount,
    });
    this.#snapshotIndex = index;
    this.#forcedSnapshots = cluster.forcedSnapshots;
    const running = this.#snapshot(index, confState, cluster.v2StoreBytes())
      .catch((error) => this.#deps.failed(error))
      .finally(() => {
        if (this.#running === running) this.#running = undefined;
      });
    this.#running = running;
  }

  /** Records that a snapshot from the leader was installed. */
  installed(index: number): void {
    this.#snapshotIndex = Math.max(this.#snapshotIndex, index);
  }

  /** Records that a follower has received a snapshot. */
  sentTo(id: bigint): void {
    this.#receivers.set(id, this.#deps.clock.monotonicMs());
  }

  /**
   * Returns the lowest index that a connected, recent receiver of a snapshot has reached. If the log were compacted
   * beyond it, the follower would need another snapshot, and under constant load never catch up.
   */
  #lowestReceiverIndex(): number {
    const { clock, node, transport } = this.#deps;
    const { progress } = node.status();
    let lowest = Number.POSITIVE_INFINITY;
    for (const [id, sentMs] of this.#receivers) {
      const match = transport.activeSinceMs(id) === undefined ? undefined : progress.get(id)?.match;
      if (match === undefined || clock.monotonicMs() - sentMs > SNAPSHOT_CATCH_UP_MS) this.#receivers.delete(id);
      else lowest = Math.min(lowest, match);
    }
    return lowest;
  }

  async #snapshot(index: number, confState: ConfState, data: Uint8Array): Promise<void> {
    const { backend, config, storage, disk, logger, transport } = this.#deps;
    if (this.#running) await this.#running; // the previous snapshot
    await backend.flush();
    // A newer one may have arrived from the leader in the meantime.
    if (index <= storage.snapshot().metadata.index) return;
    const snapshot = storage.createSnapshot(index, confState, data);
    await disk.saveSnapshotFile(snapshot);
    await disk.saveSnapshotRecord(snapshot);
    await disk.releaseTo(index);
    logger.info("saved snapshot", { "snapshot-index": index });
    // Followers that receive a snapshot need the log that follows it.
    if (transport.snapshotsInFlight > 0) {
      logger.info("skip compaction since there is an inflight snapshot");
      return;
    }
    const catchupEntries = config.snapshotCatchupEntries;
    const compactIndex = Math.min(index > catchupEntries ? index - catchupEntries : 1, this.#lowestReceiverIndex());
    if (compactIndex < storage.firstIndex()) return;
    storage.compact(compactIndex);
    logger.info("compacted Raft logs", { "compact-index": compactIndex });
  }

  /** Deletes old files every 30 s until {@link stop}. */
  async runPurge(): Promise<void> {
    for (const target of this.#deps.disk.purgeTargets()) {
      this.#deps.logger.info("started to purge file", { ...target, interval: goDuration(FILE_PURGE_INTERVAL_MS) });
    }
    for await (const _tick of this.#deps.clock.every(FILE_PURGE_INTERVAL_MS, this.#stop.signal)) {
      await this.#deps.disk.purge();
    }
  }

  /** Resolves when no snapshot is being created. */
  async idle(): Promise<void> {
    await this.#running;
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.idle();
  }
}
