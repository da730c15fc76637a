/**
 * Takes a raft snapshot after `snapshotCount` entries or SNAPSHOT_BYTES, whichever comes first, and truncates the log.
 * The order of steps makes this crash-safe:
 *
 *   1. flush the backend: everything written by the entries so far is durable in LMDB;
 *   2. write and sync the `.snap` file (members and cluster version, as etcd's v2 store);
 *   3. write its record to the WAL, durably: from now on, a restart begins here;
 *   4. release earlier WAL segments, and compact the in-memory log, keeping entries that slow followers may still need.
 *
 * After a crash between two steps, the previous snapshot is used, and the WAL after it still exists.
 */
import { hexId } from "../../lib/bytes.ts";
import { goDuration } from "../../lib/go-format.ts";
import type { ConfState } from "../../pb/raftpb.ts";
import { FILE_PURGE_INTERVAL_MS, SNAPSHOT_BYTES, SNAPSHOT_CATCH_UP_MS } from "../limits.ts";
import type { Transport } from "../transport.ts";
import type { Environment } from "../environment.ts";
import type { StateMachine } from "../apply/state-machine.ts";
import type { LocalRaft } from "../consensus/local-raft.ts";

export interface SnapshotterDeps {
  readonly env: Pick<Environment, "clock" | "config" | "logger">;
  readonly state: Pick<StateMachine, "backend" | "cluster">;
  readonly raft: LocalRaft;
  readonly snapshotIndex: number;
  readonly transport: Pick<Transport, "activeSinceMs" | "snapshotsInFlight">;
  failed(error: unknown): void;
}

export class Snapshotter {
  readonly #deps: SnapshotterDeps;
  #snapshotIndex: number;
  #bytesSinceSnapshot = 0;
  /** `Cluster.forcedSnapshots` at the last snapshot. */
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
   * Starts a snapshot if enough has been applied since the last one, or if a new cluster version needs one. `bytes` is
   * the size of the entries applied since the previous call. Must be called between two entries.
   */
  appliedTo(index: number, confState: ConfState, bytes: number): void {
    const { config, logger } = this.#deps.env;
    const { cluster } = this.#deps.state;
    const { snapshotCount } = config;
    this.#bytesSinceSnapshot += bytes;
    const isCountReached = index - this.#snapshotIndex > snapshotCount;
    const isEarly = !isCountReached && this.#bytesSinceSnapshot > SNAPSHOT_BYTES;
    const isDue = !this.#running && (isCountReached || isEarly);
    if (!isDue && cluster.forcedSnapshots === this.#forcedSnapshots) return;
    logger.info("triggering snapshot", {
      "local-member-id": hexId(cluster.localId),
      "local-member-applied-index": index,
      "local-member-snapshot-index": this.#snapshotIndex,
      "local-member-snapshot-count": snapshotCount,
    });
    this.#snapshotIndex = index;
    this.#bytesSinceSnapshot = 0;
    this.#forcedSnapshots = cluster.forcedSnapshots;
    const running = this.#snapshot(index, confState, cluster.v2StoreBytes(), isEarly)
      .catch((error) => this.#deps.failed(error))
      .finally(() => {
        if (this.#running === running) this.#running = undefined;
      });
    this.#running = running;
  }

  /** Drops the first entry from memory, after which raft answers an empty log with a snapshot instead of entries. */
  dropFirstEntry(confState: ConfState): void {
    const { storage } = this.#deps.raft;
    if (storage.firstIndex() > 1) return;
    // Raft needs some snapshot. The one that is sent is always the current state (raft-snapshot.ts).
    if (storage.snapshot().metadata.index === 0) storage.createSnapshot(1, confState, undefined);
    storage.compact(1);
  }

  /** Records that a snapshot from the leader was installed. */
  installed(index: number): void {
    this.#snapshotIndex = Math.max(this.#snapshotIndex, index);
  }

  /** Records that a follower has received a snapshot. */
  sentTo(id: bigint): void {
    this.#receivers.set(id, this.#deps.env.clock.monotonicMs());
  }

  /**
   * Returns the lowest match index among connected followers that recently received a snapshot. If the log were
   * compacted beyond it, that follower would need another snapshot and, under constant load, would never catch up.
   */
  #lowestReceiverIndex(): number {
    const { clock } = this.#deps.env;
    const { progress } = this.#deps.raft.node.status();
    let lowest = Number.POSITIVE_INFINITY;
    for (const [id, sentMs] of this.#receivers) {
      const match = this.#deps.transport.activeSinceMs(id) === undefined ? undefined : progress.get(id)?.match;
      if (match === undefined || clock.monotonicMs() - sentMs > SNAPSHOT_CATCH_UP_MS) this.#receivers.delete(id);
      else lowest = Math.min(lowest, match);
    }
    return lowest;
  }

  /**
   * Returns the last entry that may be dropped. After an early snapshot, the leader keeps up to `snapshotCount` entries
   * that a follower still needs, as etcd would. A leader without followers keeps none.
   */
  #compactIndex(index: number, isEarly: boolean): number {
    const { snapshotCatchupEntries, snapshotCount } = this.#deps.env.config;
    const last = Math.min(Math.max(1, index - snapshotCatchupEntries), this.#lowestReceiverIndex());
    if (!isEarly) return last;
    const matches = [...this.#deps.raft.node.status().progress.values()].map(({ match }) => match);
    if (matches.length === 1) return index;
    return Math.min(last, Math.max(index - snapshotCount, Math.min(...matches)));
  }

  async #snapshot(index: number, confState: ConfState, data: Uint8Array, isEarly: boolean): Promise<void> {
    const { logger } = this.#deps.env;
    const { storage, disk } = this.#deps.raft;
    if (this.#running) await this.#running; // the previous snapshot
    await this.#deps.state.backend.flush();
    // A newer one may have arrived from the leader in the meantime.
    if (index <= storage.snapshot().metadata.index) return;
    const snapshot = storage.createSnapshot(index, confState, data);
    await disk.saveSnapshotFile(snapshot);
    await disk.saveSnapshotRecord(snapshot);
    await disk.releaseTo(index);
    logger.info("saved snapshot", { "snapshot-index": index });
    // Followers that receive a snapshot need the log that follows it.
    if (this.#deps.transport.snapshotsInFlight > 0) {
      logger.info("skip compaction since there is an inflight snapshot");
      return;
    }
    const compactIndex = this.#compactIndex(index, isEarly);
    if (compactIndex < storage.firstIndex()) return;
    storage.compact(compactIndex);
    logger.info("compacted Raft logs", { "compact-index": compactIndex });
  }

  /** Deletes old files every 30 s until {@link stop}. */
  async runPurge(): Promise<void> {
    for (const target of this.#deps.raft.disk.purgeTargets()) {
      this.#deps.env.logger.info("started to purge file", { ...target, interval: goDuration(FILE_PURGE_INTERVAL_MS) });
    }
    for await (const _tick of this.#deps.env.clock.every(FILE_PURGE_INTERVAL_MS, this.#stop.signal)) {
      await this.#deps.raft.disk.purge();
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
