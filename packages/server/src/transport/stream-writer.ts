/**
 * Sending side of a stream that a peer has opened. Messages that are ready at the same time are written with one call.
 * If the socket is slow, bytes are buffered up to a limit; then messages are dropped.
 */
import type { ServerResponse } from "node:http";
import { hexId } from "../lib/bytes.ts";
import type { LogFields } from "../lib/log.ts";
import type { Message } from "../pb/raftpb.ts";
import { STREAM_LABELS, type StreamEncoder, type StreamType } from "./codec.ts";
import { STREAM_WAITING_BYTES_MAX } from "./limits.ts";
import type { Peer } from "./peer.ts";
import { StreamQueue } from "./stream-queue.ts";
import type { TransportDeps } from "./types.ts";

type StreamWriterDeps = Pick<TransportDeps, "clock" | "identity" | "logger" | "observer" | "sink" | "writeTimeoutMs">;

interface Connection {
  readonly response: ServerResponse;
  readonly encoder: StreamEncoder;
  readonly queue: StreamQueue;
  readonly attachedAtMs: number;
  /** The queue's count of writes at its last progress, and the time of that progress. */
  completedWrites: number;
  progressAtMs: number;
}

export class StreamWriter {
  readonly #deps: StreamWriterDeps;
  readonly #peer: Peer;
  readonly #type: StreamType;
  #connection: Connection | undefined;

  constructor(deps: StreamWriterDeps, peer: Peer, type: StreamType) {
    this.#deps = deps;
    this.#peer = peer;
    this.#type = type;
  }

  get isWorking(): boolean {
    return this.#connection !== undefined;
  }

  /** Attaches a new connection, replacing the previous one. */
  attach(response: ServerResponse, encoder: StreamEncoder): void {
    const { logger, identity, clock } = this.#deps;
    const fields = this.#logFields();
    const previous = this.#connection;
    const queue = new StreamQueue(response);
    const connection: Connection = {
      response,
      encoder,
      queue,
      attachedAtMs: clock.monotonicMs(),
      completedWrites: 0,
      progressAtMs: clock.monotonicMs(),
    };
    this.#connection = connection;
    if (previous) {
      previous.response.destroy();
      logger.warn("closed TCP streaming connection with remote peer", fields);
    }
    response.once("close", () => {
      if (this.#connection !== connection) return;
      this.#onLost(connection, "connection closed");
    });
    response.on("error", () => {});
    this.#peer.activate();
    const [from, to] = [hexId(identity.memberId), hexId(this.#peer.id)];
    logger.info("set message encoder", { from, to, "stream-type": STREAM_LABELS[this.#type] });
    logger.info("established TCP streaming connection with remote peer", fields);
  }

  /** Gives up a connection from before the peer fell silent. Small writes to a dead one succeed for minutes. */
  dropIfOlder(silentSinceMs: number): void {
    const connection = this.#connection;
    if (connection && connection.attachedAtMs <= silentSinceMs) this.#onLost(connection, "i/o timeout");
  }

  #onLost(connection: Connection, reason: string): void {
    const { logger, sink } = this.#deps;
    this.#connection = undefined;
    connection.response.destroy();
    this.#peer.deactivate("write", STREAM_LABELS[this.#type], reason);
    // Messages in flight may be lost.
    sink.reportUnreachable(this.#peer.id);
    logger.warn("lost TCP streaming connection with remote peer", this.#logFields());
  }

  #logFields(): LogFields {
    return {
      "stream-writer-type": STREAM_LABELS[this.#type],
      "local-member-id": hexId(this.#deps.identity.memberId),
      "remote-peer-id": hexId(this.#peer.id),
    };
  }

  /** Calls `dropped` for each message that exceeds the buffer limit. */
  write(messages: readonly Message[], dropped: (message: Message) => void): void {
    const connection = this.#connection;
    const pieces: Uint8Array[] = [];
    let bytes = 0;
    for (const message of messages) {
      if (!connection || connection.queue.unsentBytes + bytes > STREAM_WAITING_BYTES_MAX) dropped(message);
      else bytes += connection.encoder.encode(message, pieces);
    }
    if (!connection || bytes === 0) return;
    connection.queue.push(pieces, bytes);
    this.#deps.observer?.sentBytes(this.#peer.id, bytes);
  }

  /**
   * Keeps the link alive and closes it if it is stuck. Must be called {@link LINK_HEARTBEATS} times per read timeout.
   */
  heartbeat(): void {
    const connection = this.#connection;
    if (!connection) return;
    const { clock, writeTimeoutMs } = this.#deps;
    const { queue, encoder } = connection;
    if (queue.completedWrites !== connection.completedWrites || queue.unsentBytes === 0) {
      connection.completedWrites = queue.completedWrites;
      connection.progressAtMs = clock.monotonicMs();
    } else if (clock.monotonicMs() - connection.progressAtMs > writeTimeoutMs) {
      this.#onLost(connection, "i/o timeout");
      return;
    }
    queue.push([encoder.heartbeat], encoder.heartbeat.length);
  }

  close(): void {
    const connection = this.#connection;
    if (!connection) return;
    this.#connection = undefined;
    connection.response.destroy();
    const fields = { "stream-writer-type": STREAM_LABELS[this.#type], "remote-peer-id": hexId(this.#peer.id) };
    this.#deps.logger.warn("closed TCP streaming connection with remote peer", fields);
    this.#deps.logger.info("stopped TCP streaming connection with remote peer", fields);
  }
}
