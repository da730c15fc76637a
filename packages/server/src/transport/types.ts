import type { SnapshotStream, TransportSink } from "../etcdserver/index.ts";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/log.ts";
import type { Message } from "../pb/raftpb.ts";
import type { Identity } from "./headers.ts";
import type { PeerTls } from "./http-client.ts";
import type { transportMetrics } from "./metrics.ts";

/** Snapshot to be sent to a peer: a message followed by the database as a bbolt file. */
export interface OutgoingSnapshot extends Omit<SnapshotStream, "sha256"> {
  /** MsgSnap with the index, term, conf state and data of exactly this database. */
  readonly message: Message;
}

export interface TransportDeps {
  readonly identity: Identity;
  readonly sink: TransportSink;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly observer?: ReturnType<typeof transportMetrics> | undefined;
  readonly tls?: PeerTls | undefined;
  /** Source address of new TCP connections. */
  readonly localAddress?: string | undefined;
  /** Time limit for connecting: 1 s plus the election timeout. */
  readonly dialTimeoutMs: number;
  /**
   * Time after which a silent peer is disconnected: `--raft-read-timeout`. Three link heartbeats are sent per
   * timeout.
   */
  readonly readTimeoutMs: number;
  /** Time after which a peer that accepts no data is disconnected: `--raft-write-timeout`. */
  readonly writeTimeoutMs: number;
  /** Opens a snapshot of the current database, with raft's MsgSnap updated to match it. */
  openSnapshot(message: Message): Promise<OutgoingSnapshot>;
  /** Saves the database of the snapshot at `index`. Resolves with its size once it is durable. */
  saveDatabase(source: AsyncIterable<Uint8Array>, index: number): Promise<number>;
}
