/**
 * Writes frames to a socket. Frames are buffered and flushed together on the next tick (`process.nextTick`), so that a
 * hundred responses take one system call.
 */
import type { Duplex } from "node:stream";
import { asBuffer, copyInto, EMPTY_BYTES } from "../../lib/bytes.ts";
import { FRAME_HEADER_BYTES, Flag, FrameType } from "./frames.ts";
import { SOCKET_QUEUE_BYTES, UNSENT_BYTES_MAX } from "./limits.ts";

const SLAB_BYTES = 64 * 1024;
/** Payloads up to this size are copied, which is cheaper; larger ones are passed on by reference. */
const COPY_BYTES_MAX = 4 * 1024;

/** Buffered frame writer. Payloads must not be modified until they have been written. */
export class FrameWriter {
  readonly #socket: Duplex;
  #slab = Buffer.allocUnsafeSlow(SLAB_BYTES);
  #start = 0;
  #at = 0;
  #ready: Buffer[] = [];
  #readyBytes = 0;
  #isFlushDue = false;
  #whenFlushed: (() => void)[] = [];
  /** The socket's queue is full: responses have to wait. */
  isFull = false;
  /** Reading is paused until the client has read enough of its responses. */
  isReadingStopped = false;
  /** HEADERS or DATA have been written since the caller last reset this flag. */
  hasSentResponse = false;

  constructor(socket: Duplex) {
    this.#socket = socket;
  }

  /** Handles the socket's "drain" event. */
  drained(): void {
    this.isFull = false;
    if (!this.isReadingStopped) return;
    this.isReadingStopped = false;
    this.#socket.resume();
  }

  /** Calls `fn` once the operating system has accepted all frames written so far. */
  whenFlushed(fn: () => void): void {
    this.#whenFlushed.push(fn);
    this.#flushSoon();
  }

  #flushSoon(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    process.nextTick(() => this.flush());
  }

  flush(): void {
    this.#isFlushDue = false;
    this.#seal();
    const chunks = this.#ready;
    const listeners = this.#whenFlushed;
    const socket = this.#socket;
    if ((chunks.length === 0 && listeners.length === 0) || socket.destroyed || socket.writableEnded) return;
    this.#ready = [];
    this.#readyBytes = 0;
    let canWrite = true;
    if (chunks.length === 1) canWrite = socket.write(chunks[0]);
    else {
      socket.cork();
      for (const chunk of chunks) canWrite = socket.write(chunk);
      socket.uncork();
    }
    if (listeners.length > 0) {
      this.#whenFlushed = [];
      const call = () => {
        for (const listener of listeners) listener();
      };
      // An empty write completes after everything before it.
      if (socket.writableLength === 0) call();
      else socket.write(EMPTY_BYTES, call);
    }
    if (canWrite) return;
    const unsentBytes = socket.writableLength;
    if (unsentBytes > SOCKET_QUEUE_BYTES) this.isFull = true;
    if (unsentBytes > UNSENT_BYTES_MAX) {
      this.isReadingStopped = true;
      socket.pause();
    }
  }

  /** Flushes early if a long response has filled the buffers, to write it in pieces instead of as a whole. */
  flushIfLarge(): void {
    if (this.#readyBytes + this.#at - this.#start > SOCKET_QUEUE_BYTES) this.flush();
  }

  #seal(): void {
    if (this.#at === this.#start) return;
    this.#ready.push(this.#slab.subarray(this.#start, this.#at));
    this.#readyBytes += this.#at - this.#start;
    this.#start = this.#at;
  }

  #reserve(bytes: number): void {
    if (this.#at + bytes <= SLAB_BYTES) return;
    this.#seal();
    // The old slab may still be in use by the socket, so it is left to the garbage collector.
    this.#slab = Buffer.allocUnsafeSlow(Math.max(SLAB_BYTES, bytes));
    this.#start = 0;
    this.#at = 0;
  }

  /** Writes a frame header; the payload must follow. */
  header(type: number, flags: number, streamId: number, length: number): void {
    if (type <= FrameType.Headers) this.hasSentResponse = true;
    this.#flushSoon();
    this.#reserve(FRAME_HEADER_BYTES);
    const slab = this.#slab;
    const at = this.#at;
    slab[at] = length >>> 16;
    slab[at + 1] = (length >>> 8) & 0xff;
    slab[at + 2] = length & 0xff;
    slab[at + 3] = type;
    slab[at + 4] = flags;
    slab[at + 5] = streamId >>> 24;
    slab[at + 6] = (streamId >>> 16) & 0xff;
    slab[at + 7] = (streamId >>> 8) & 0xff;
    slab[at + 8] = streamId & 0xff;
    this.#at = at + FRAME_HEADER_BYTES;
  }

  bytes(payload: Uint8Array): void {
    if (payload.length > COPY_BYTES_MAX) {
      this.#seal();
      this.#ready.push(asBuffer(payload));
      this.#readyBytes += payload.byteLength;
      return;
    }
    this.#reserve(payload.length);
    copyInto(this.#slab, this.#at, payload);
    this.#at += payload.length;
  }

  uint8(value: number): void {
    this.#reserve(1);
    this.#slab[this.#at++] = value;
  }

  uint32(value: number): void {
    this.#reserve(4);
    this.#slab.writeUInt32BE(value >>> 0, this.#at);
    this.#at += 4;
  }

  headers(streamId: number, block: Buffer, isEnd: boolean, frameBytesMax: number): void {
    const first = Math.min(block.length, frameBytesMax);
    const isWhole = first === block.length;
    const flags = (isEnd ? Flag.EndStream : 0) | (isWhole ? Flag.EndHeaders : 0);
    this.header(FrameType.Headers, flags, streamId, first);
    this.bytes(isWhole ? block : block.subarray(0, first));
    for (let at = first; at < block.length; at += frameBytesMax) {
      const end = Math.min(at + frameBytesMax, block.length);
      this.header(FrameType.Continuation, end === block.length ? Flag.EndHeaders : 0, streamId, end - at);
      this.bytes(block.subarray(at, end));
    }
  }

  settings(entries: readonly (readonly [id: number, value: number])[]): void {
    this.header(FrameType.Settings, 0, 0, entries.length * 6);
    for (const [id, value] of entries) {
      this.uint8(id >>> 8);
      this.uint8(id & 0xff);
      this.uint32(value);
    }
  }

  settingsAck(): void {
    this.header(FrameType.Settings, Flag.Ack, 0, 0);
  }

  ping(payload: Uint8Array, isAck: boolean): void {
    this.header(FrameType.Ping, isAck ? Flag.Ack : 0, 0, 8);
    this.bytes(payload);
  }

  reset(streamId: number, errorCode: number): void {
    this.header(FrameType.RstStream, 0, streamId, 4);
    this.uint32(errorCode);
  }

  windowUpdate(streamId: number, increment: number): void {
    this.header(FrameType.WindowUpdate, 0, streamId, 4);
    this.uint32(increment);
  }

  goAway(lastStreamId: number, errorCode: number, debug: string): void {
    const text = Buffer.from(debug, "latin1");
    this.header(FrameType.GoAway, 0, 0, 8 + text.length);
    this.uint32(lastStreamId);
    this.uint32(errorCode);
    this.bytes(text);
  }
}
