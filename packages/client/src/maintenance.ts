/**
 * Cluster maintenance: status, alarms, hashes, defragmentation and snapshots. Most of these calls concern a single
 * member; select it with `endpoint`.
 *
 * ```ts
 * for await (const bytes of client.maintenance.snapshot()) file.write(bytes);
 * ```
 */
import { createHash } from "node:crypto";
import type { Client } from "./client.ts";
import { RpcError } from "./errors.ts";
import { stoppable } from "./iterators.ts";
import { checked } from "./option-checks.ts";
import type { CallOptions } from "./options.ts";
import {
  AlarmAction,
  type AlarmResponse,
  AlarmType,
  Code,
  type DefragmentResponse,
  type HashKVResponse,
  type HashResponse,
  Maintenance,
  type MoveLeaderResponse,
  type StatusResponse,
} from "./wire/index.ts";

/** Length of the SHA-256 digest at the end of a snapshot. */
const DIGEST_BYTES = 32;

/** Client for etcd's Maintenance service. */
export class MaintenanceClient {
  readonly #client: Client;

  constructor(client: Client) {
    this.#client = client;
  }

  /** Returns the status of the member that answers: version, database size, leader, raft indexes and alarms. */
  status(options: CallOptions = {}): Promise<StatusResponse> {
    return this.#client.call(Maintenance.methods.status, {}, options);
  }

  /** Defragments one member's database to release disk space; that member may not respond meanwhile. */
  defragment(options: CallOptions = {}): Promise<DefragmentResponse> {
    return this.#client.call(Maintenance.methods.defragment, {}, options);
  }

  /**
   * Returns a hash of one member's whole database, including leases, users and the membership. etcd intends it for
   * tests only.
   */
  hash(options: CallOptions = {}): Promise<HashResponse> {
    return this.#client.call(Maintenance.methods.hash, {}, options);
  }

  /** Returns a hash of all keys up to a revision (0 or absent: the current one); it is the same on all members. */
  hashKv(options: CallOptions & { revision?: number | undefined } = {}): Promise<HashKVResponse> {
    return this.#client.call(Maintenance.methods.hashKv, { revision: options.revision ?? 0 }, options);
  }

  /** Lists all active alarms. */
  alarmList(options: CallOptions = {}): Promise<AlarmResponse> {
    return this.alarm(AlarmAction.Get, AlarmType.None, 0n, options);
  }

  /** Disarms one alarm of one member. */
  alarmDisarm(memberId: bigint, alarm: number, options: CallOptions = {}): Promise<AlarmResponse> {
    return this.alarm(AlarmAction.Deactivate, alarm, memberId, options);
  }

  /** Sends an alarm request: lists, raises or disarms alarms, depending on `action` (an AlarmAction). */
  alarm(action: number, alarm: number, memberId: bigint, options: CallOptions = {}): Promise<AlarmResponse> {
    return this.#client.call(Maintenance.methods.alarm, { action, alarm, memberId }, options);
  }

  /** Transfers leadership to another member; `endpoint` must be the current leader. */
  moveLeader(targetId: bigint, options: CallOptions = {}): Promise<MoveLeaderResponse> {
    return this.#client.call(Maintenance.methods.moveLeader, { targetId }, options);
  }

  /**
   * Streams the member's database in the format of a snapshot file: a bbolt database followed by its SHA-256 digest.
   * Throws RpcError with code DataLoss if the digest does not match or the stream ends early, and with code
   * DeadlineExceeded if the member stops sending for a minute, or does not begin within an hour. The caller owns the
   * yielded bytes.
   */
  snapshot(options: CallOptions = {}): AsyncGenerator<Uint8Array, void, void> {
    return stoppable(checked(options), (own) => this.#snapshot(own));
  }

  async *#snapshot(options: CallOptions): AsyncGenerator<Uint8Array, void, void> {
    const hash = createHash("sha256");
    let lastChunk: Uint8Array | undefined;
    for await (const { blob } of this.#client.serverStream(Maintenance.methods.snapshot, {}, options)) {
      if (blob.length === 0) continue;
      if (lastChunk) hash.update(lastChunk);
      lastChunk = blob;
      yield blob;
    }
    const digest = hash.digest();
    if (lastChunk?.length !== DIGEST_BYTES || !digest.equals(lastChunk)) {
      throw new RpcError(Code.DataLoss, "the snapshot does not match its checksum");
    }
  }
}
