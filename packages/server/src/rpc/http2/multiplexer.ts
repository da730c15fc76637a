/**
 * State shared by the streams of a connection: the table for header compression, the connection's send window, and the
 * limit for buffered request bytes. Streams with queued bytes take turns, one frame each.
 */
import type { MemoryAccount } from "../../lib/scheduling/memory-budget.ts";
import type { AbuseGuard } from "./abuse.ts";
import { DEFAULT_FRAME_BYTES, DEFAULT_WINDOW_BYTES, FrameType, flowControlError, WINDOW_BYTES_MAX } from "./frames.ts";
import { HeaderEncoder, type HeaderList, type RepeatedFields } from "./hpack.ts";
import { RECEIVE_BUFFER_BYTES_MAX } from "./limits.ts";
import type { ServerStream } from "./stream.ts";
import type { FrameWriter } from "./writer.ts";

export class Multiplexer {
  readonly writer: FrameWriter;
  readonly guard: AbuseGuard;
  readonly encoder = new HeaderEncoder();
  readonly streams = new Map<number, ServerStream>();
  /** Streams with queued bytes and send window, in round-robin order. */
  readonly #waiting = new Set<ServerStream>();
  /** Largest frame that the client accepts. */
  frameBytesMax = DEFAULT_FRAME_BYTES;
  sendWindow = DEFAULT_WINDOW_BYTES;
  /** Send window of a new stream. */
  streamWindow = DEFAULT_WINDOW_BYTES;
  /** Sent bytes not yet returned with WINDOW_UPDATE. Each counts twice: for its stream and for the connection. */
  returnable = 0;
  readonly memory: MemoryAccount;
  #heldBytes = 0;
  #isPumping = false;
  #onEmpty: (() => void) | undefined;

  constructor(writer: FrameWriter, guard: AbuseGuard, memory: MemoryAccount) {
    this.memory = memory;
    this.writer = writer;
    this.guard = guard;
  }

  /** Calls `fn` once no stream is open. */
  whenEmpty(fn: () => void): void {
    this.#onEmpty = fn;
    if (this.streams.size === 0) fn();
  }

  add(stream: ServerStream): void {
    this.streams.set(stream.id, stream);
    this.memory.charge(stream.costBytes);
  }

  remove(stream: ServerStream): void {
    this.memory.charge(-stream.costBytes);
    this.streams.delete(stream.id);
    if (this.#waiting.size > 0) this.#waiting.delete(stream);
    if (this.streams.size === 0) this.#onEmpty?.();
  }

  /** Changes the send windows of open and future streams. */
  setStreamWindow(bytes: number): void {
    const change = bytes - this.streamWindow;
    this.streamWindow = bytes;
    for (const stream of this.streams.values()) {
      stream.sendWindow += change;
      if (stream.sendWindow > WINDOW_BYTES_MAX) throw flowControlError("window too large");
      this.waitIfReady(stream);
    }
  }

  /** Counts buffered request bytes; a negative value releases them. Returns false if the limit is exceeded. */
  hold(bytes: number): boolean {
    this.#heldBytes += bytes;
    this.memory.charge(bytes);
    return this.#heldBytes <= RECEIVE_BUFFER_BYTES_MAX;
  }

  sendHeaders(streamId: number, fields: HeaderList | RepeatedFields, isEnd: boolean): void {
    this.writer.headers(streamId, this.encoder.encode(fields), isEnd, this.frameBytesMax);
  }

  /** Begins a DATA frame, which must fit into the windows; its payload must follow. */
  beginData(stream: ServerStream, bytes: number): void {
    this.writer.header(FrameType.Data, 0, stream.id, bytes);
    stream.sendWindow -= bytes;
    this.sendWindow -= bytes;
    this.returnable += 2 * bytes;
  }

  /** Queues the stream if it can send. Streams with no send window are not queued, as there may be thousands. */
  waitIfReady(stream: ServerStream): void {
    if (stream.queuedBytes > 0 && stream.sendWindow > 0) this.#waiting.add(stream);
    // The client may reduce the window, even below zero, while the stream waits.
    else this.#waiting.delete(stream);
  }

  /** Sends one frame for each waiting stream in turn, while there is send window and the socket accepts data. */
  pump(): void {
    // A drained stream may write again at once. With thousands of streams, nested calls would overflow the stack.
    if (this.#isPumping) return;
    this.#isPumping = true;
    try {
      // A stream that is added again during the loop gets its next turn after the others.
      for (const stream of this.#waiting) {
        if (this.sendWindow <= 0 || this.writer.isFull) break;
        this.#waiting.delete(stream);
        stream.sendQueued();
        this.writer.flushIfLarge();
      }
    } finally {
      this.#isPumping = false;
    }
  }
}
