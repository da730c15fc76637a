/** One request and its response on an HTTP/2 connection. */
import { PIECE_COST_BYTES } from "../../lib/scheduling/memory-budget.ts";
import { ErrorCode, Flag, FrameType } from "./frames.ts";
import type { HeaderList, RepeatedFields } from "./hpack.ts";
import { STREAM_QUEUE_BYTES, STREAM_WINDOW_BYTES, WINDOW_RETURN_BYTES } from "./limits.ts";
import type { Multiplexer } from "./multiplexer.ts";
import type { FrameWriter } from "./writer.ts";

/** Callbacks for one stream. Called synchronously while a frame is handled. */
export interface StreamEvents {
  /** Receives a piece of the request's body: a view of the socket's buffer, valid only during the call. */
  onData(bytes: Buffer): void;
  /** The client has half-closed the stream. */
  onEnd(): void;
  /** The stream was reset by either side, or its connection closed. No further events follow. */
  onGone(): void;
  /** The send queue is below STREAM_QUEUE_BYTES again. */
  onDrain(): void;
}

/** Shared by all streams with an empty queue; never modified. */
const NO_PIECES: Uint8Array[] = [];

/** One HTTP/2 stream. Its methods do nothing once it is closed. */
export class ServerStream {
  readonly id: number;
  /** Time at which the request arrived, on the monotonic clock. */
  readonly openedMs: number;
  /** Approximate memory that the stream uses while it is open. */
  costBytes: number;
  readonly #multiplexer: Multiplexer;
  events: StreamEvents | undefined;
  /** The client has half-closed the stream. */
  isRemoteEnded = false;
  /** The server has ended its side, or the end is queued behind other bytes. */
  isLocalEnded = false;
  isGone = false;
  hasHeaders = false;
  /** Send window; negative if the client shrank its windows. */
  sendWindow: number;
  /** Bytes that the client may still send, and consumed bytes not yet returned with WINDOW_UPDATE. */
  receiveWindow = STREAM_WINDOW_BYTES;
  #unreturned = 0;
  /** Bytes counted in the connection's limit for this stream. */
  #heldBytes = 0;
  /** Pieces waiting for window, for their turn or for the socket. */
  #queue = NO_PIECES;
  queuedBytes = 0;
  #queueCostBytes = 0;
  needsDrain = false;
  /** Called once the queue is empty and everything has been sent. */
  #onSent: (() => void) | undefined;
  #trailers: HeaderList | RepeatedFields | undefined;
  #resetsAfterEnd = false;

  constructor(id: number, multiplexer: Multiplexer, openedMs: number, costBytes: number) {
    this.costBytes = costBytes;
    this.id = id;
    this.openedMs = openedMs;
    this.#multiplexer = multiplexer;
    this.sendWindow = multiplexer.streamWindow;
  }

  // ---- the response

  /** Counts memory for the response until the stream closes. May close this connection or another one. */
  chargeMemory(bytes: number): void {
    if (this.isGone) return;
    this.costBytes += bytes;
    this.#multiplexer.memory.charge(bytes);
  }

  /** Whether the connection uses more than half of the memory budget that all connections share. */
  get usesHalfOfBudget(): boolean {
    return this.#multiplexer.memory.usesHalfOfBudget;
  }

  /** Keeps a closed stream's memory charged to the connection until its handler has released the request. */
  chargeUntil(released: Promise<unknown>): void {
    const { memory } = this.#multiplexer;
    const release = () => memory.charge(-this.costBytes);
    memory.charge(this.costBytes);
    released.then(release, release);
  }

  /** Counts the send queue with {@link chargeMemory} until it is empty. For responses that no other stream shares. */
  chargeQueue(): void {
    const change = this.queuedBytes + this.#queue.length * PIECE_COST_BYTES - this.#queueCostBytes;
    if (change === 0) return;
    this.#queueCostBytes += change;
    this.chargeMemory(change);
  }

  sendHeaders(fields: HeaderList | RepeatedFields): void {
    if (this.isGone || this.hasHeaders) return;
    this.hasHeaders = true;
    this.#multiplexer.sendHeaders(this.id, fields, false);
  }

  /**
   * Begins a DATA frame of `bytes` bytes, which the caller must write next. This avoids a buffer per short message.
   * Returns undefined if the frame cannot be sent immediately; the caller then has to use {@link write}.
   */
  beginData(bytes: number): FrameWriter | undefined {
    const multiplexer = this.#multiplexer;
    if (
      this.queuedBytes > 0 ||
      this.isLocalEnded ||
      this.isGone ||
      multiplexer.writer.isFull ||
      bytes > multiplexer.frameBytesMax ||
      bytes > this.sendWindow ||
      bytes > multiplexer.sendWindow
    ) {
      return undefined;
    }
    multiplexer.beginData(this, bytes);
    return multiplexer.writer;
  }

  /** Queues body bytes, which must not be modified afterwards. Returns false if the caller should wait for onDrain. */
  write(pieces: readonly Uint8Array[]): boolean {
    if (this.isGone || this.isLocalEnded) return true;
    let bytes = 0;
    for (const piece of pieces) bytes += piece.length;
    const frame = this.beginData(bytes);
    if (frame) {
      for (const piece of pieces) frame.bytes(piece);
      return true;
    }
    if (this.#queue === NO_PIECES) this.#queue = [];
    for (const piece of pieces) if (piece.length > 0) this.#queue.push(piece);
    this.queuedBytes += bytes;
    this.#multiplexer.waitIfReady(this);
    this.#multiplexer.pump();
    this.needsDrain = this.queuedBytes > STREAM_QUEUE_BYTES;
    return !this.needsDrain;
  }

  /** Sends one frame of the queue. The connection calls it when it is the stream's turn. */
  sendQueued(): void {
    const multiplexer = this.#multiplexer;
    const { writer } = multiplexer;
    const bytes = Math.min(multiplexer.frameBytesMax, this.sendWindow, multiplexer.sendWindow, this.queuedBytes);
    multiplexer.beginData(this, bytes);
    const queue = this.#queue;
    let left = bytes;
    let used = 0;
    while (left > 0) {
      const piece = queue[used] as Uint8Array;
      if (piece.length <= left) {
        writer.bytes(piece);
        left -= piece.length;
        used++;
      } else {
        writer.bytes(piece.subarray(0, left));
        queue[used] = piece.subarray(left);
        left = 0;
      }
    }
    if (used > 0) queue.splice(0, used);
    this.queuedBytes -= bytes;
    if (this.queuedBytes > 0) multiplexer.waitIfReady(this);
    else {
      this.chargeQueue();
      if (this.#onSent) writer.whenFlushed(this.#onSent);
      this.#onSent = undefined;
      if (this.isLocalEnded) this.#sendEnd();
    }
    if (this.needsDrain && this.queuedBytes <= STREAM_QUEUE_BYTES) {
      this.needsDrain = false;
      this.events?.onDrain();
    }
  }

  /** Calls `fn` once everything written has been sent and its buffers are free; never if the stream closes first. */
  whenSent(fn: () => void): void {
    if (this.isGone) return;
    if (this.queuedBytes > 0) this.#onSent = fn;
    else this.#multiplexer.writer.whenFlushed(fn);
  }

  /** Ends the response. If no headers were sent, the trailers take their place and must include `:status`. */
  finish(trailers?: HeaderList | RepeatedFields): void {
    if (this.isGone || this.isLocalEnded) return;
    this.isLocalEnded = true;
    this.hasHeaders = true;
    this.#trailers = trailers;
    if (this.queuedBytes === 0) this.#sendEnd();
  }

  /** Like {@link finish}, and stops a client that is still sending its request (RFC 9113 section 8.1). */
  finishEarly(trailers: HeaderList): void {
    if (!this.isLocalEnded) this.#resetsAfterEnd = true;
    this.finish(trailers);
  }

  #sendEnd(): void {
    const { writer, guard } = this.#multiplexer;
    if (this.#trailers) this.#multiplexer.sendHeaders(this.id, this.#trailers, true);
    else writer.header(FrameType.Data, Flag.EndStream, this.id, 0);
    if (!this.isRemoteEnded && this.#resetsAfterEnd) {
      writer.reset(this.id, ErrorCode.NoError);
      this.isRemoteEnded = true;
    }
    guard.answered();
    this.#closeIfDone();
  }

  // ---- the request

  endRequest(): void {
    this.isRemoteEnded = true;
    this.events?.onEnd();
    this.#closeIfDone();
  }

  /**
   * Counts `bytes` in the connection's limit for buffered request bytes; a negative value releases them. Returns false
   * if the stream is closed, for instance because these bytes exceeded a limit.
   */
  hold(bytes: number): boolean {
    if (this.isGone) return false;
    this.#heldBytes += bytes;
    if (this.#multiplexer.hold(bytes) || bytes <= 0) return !this.isGone;
    this.reset(ErrorCode.EnhanceYourCalm);
    return false;
  }

  /** Replenishes the flow-control window by `bytes`, which the caller has consumed. */
  giveWindow(bytes: number): void {
    this.#unreturned += bytes;
    if (this.isGone || this.isRemoteEnded || this.#unreturned < WINDOW_RETURN_BYTES) return;
    this.#multiplexer.writer.windowUpdate(this.id, this.#unreturned);
    this.receiveWindow += this.#unreturned;
    this.#unreturned = 0;
  }

  // ---- the end

  reset(errorCode: number): void {
    if (this.isGone) return;
    this.#multiplexer.writer.reset(this.id, errorCode);
    this.abandon();
  }

  /** Closes the stream without a frame: the client has reset it, or the connection is closed. */
  abandon(): void {
    if (this.isGone) return;
    this.#close();
    this.events?.onGone();
  }

  #closeIfDone(): void {
    if (this.isRemoteEnded && this.isLocalEnded && this.queuedBytes === 0 && !this.isGone) this.#close();
  }

  #close(): void {
    this.isGone = true;
    this.#queue = NO_PIECES;
    this.queuedBytes = 0;
    this.#trailers = undefined;
    this.#onSent = undefined;
    this.#multiplexer.hold(-this.#heldBytes);
    this.#heldBytes = 0;
    this.#multiplexer.remove(this);
  }
}
