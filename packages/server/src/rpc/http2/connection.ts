/**
 * Server side of one HTTP/2 connection: reads frames, checks them, and passes them to their streams.
 *
 * Flow control: the connection's window is replenished as bytes arrive, and a stream's window as the caller consumes
 * them. Updates are batched. Connection errors (RFC 9113) end the connection with GOAWAY; stream errors reset the
 * stream. Priorities are ignored, and the server never pushes.
 */
import type { Duplex } from "node:stream";
import { backlog, INPUT_SLICE_MS, inputGate } from "../../lib/scheduling/backlog.ts";
import { keepBytes } from "../../lib/bytes.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { type MemoryAccount, type MemoryBudget, requestMemory } from "../../lib/scheduling/memory-budget.ts";
import { AbuseGuard } from "./abuse.ts";
import {
  ConnectionError,
  DEFAULT_FRAME_BYTES,
  DEFAULT_WINDOW_BYTES,
  ErrorCode,
  Flag,
  FRAME_BYTES_LIMIT,
  FRAME_HEADER_BYTES,
  FrameType,
  flowControlError,
  frameSizeError,
  PREFACE,
  protocolError,
  Setting,
  WINDOW_BYTES_MAX,
} from "./frames.ts";
import { DEFAULT_TABLE_BYTES, type HeaderBlock, HpackDecoder } from "./hpack.ts";
import {
  CONNECTION_WINDOW_BYTES,
  CONTINUATIONS_MAX,
  HANDSHAKE_TIMEOUT_MS,
  HEADER_BLOCK_BYTES_MAX,
  HEADER_LIST_BYTES_MAX,
  LINGER_TIMEOUT_MS,
  RAPID_RESET_MS,
  STREAM_COST_BYTES,
  STREAM_WINDOW_BYTES,
  STREAMS_ENDED_PER_SLICE,
  STREAMS_PER_IDLE_FRAME,
  WINDOW_RETURN_BYTES,
} from "./limits.ts";
import { Multiplexer } from "./multiplexer.ts";
import { readDirectly } from "./socket-reader.ts";
import { ServerStream } from "./stream.ts";
import { traceHeaders } from "./trace.ts";
import { FrameWriter } from "./writer.ts";

export interface KeepAliveOptions {
  /** Minimum ping interval of clients; one that pings more often gets GOAWAY. 0 disables the check. */
  readonly minTimeMs: number;
  /** Time without traffic after which the server pings the client; 0 disables pings. */
  readonly intervalMs: number;
  /** Time to wait for any traffic after a ping before closing the connection; 0 also disables pings. */
  readonly timeoutMs: number;
}

export interface ConnectionOptions {
  readonly clock: Clock;
  readonly concurrentStreamsMax: number;
  readonly keepAlive: KeepAliveOptions;
  /** By default, all connections of the process share half of the heap. */
  readonly memory?: MemoryBudget | undefined;
  /** Called for each new request. Sets the stream's `events`, unless it answers at once. */
  readonly onRequest: (stream: ServerStream, headers: HeaderBlock) => void;
  readonly onClose: () => void;
  /** Reports an internal error that occurred while handling a frame; it closes the connection. */
  readonly onFault: (error: unknown) => void;
}

/** The clock is checked after every CLOCK_CHECK_BYTES; each frame counts as its payload plus FRAME_COST_BYTES. */
const CLOCK_CHECK_BYTES = 4096;
const FRAME_COST_BYTES = 256;

export class ServerConnection {
  readonly #socket: Duplex;
  readonly #options: ConnectionOptions;
  readonly #writer: FrameWriter;
  readonly #guard: AbuseGuard;
  readonly #multiplexer: Multiplexer;
  readonly #memory: MemoryAccount;
  readonly #decoder = new HpackDecoder(DEFAULT_TABLE_BYTES, HEADER_LIST_BYTES_MAX);

  #pending: Buffer | undefined;
  #hasPreface = false;
  #hasSettings = false;
  #lastStreamId = 0;
  #isClosed = false;
  #isInBacklog = false;
  /** GOAWAY was sent: no new streams. */
  #isGoingAway = false;
  #receiveWindow = CONNECTION_WINDOW_BYTES;
  #unreturned = 0;
  /** Header block that is not complete yet. */
  #block: { streamId: number; isEnd: boolean; parts: Buffer[]; bytes: number; count: number } | undefined;
  #lastReadMs: number;
  #timer: Timer | undefined;

  constructor(socket: Duplex, options: ConnectionOptions) {
    const { clock, concurrentStreamsMax, keepAlive, memory = requestMemory } = options;
    this.#socket = socket;
    this.#options = options;
    this.#writer = new FrameWriter(socket);
    this.#guard = new AbuseGuard(clock, keepAlive.minTimeMs);
    this.#memory = memory.open(() =>
      this.#closeWithGoAway(ErrorCode.EnhanceYourCalm, "too many open streams or unread requests"),
    );
    this.#multiplexer = new Multiplexer(this.#writer, this.#guard, this.#memory);
    this.#lastReadMs = clock.monotonicMs();
    const settings: [number, number][] = [
      [Setting.InitialWindowSize, STREAM_WINDOW_BYTES],
      [Setting.MaxHeaderListSize, HEADER_LIST_BYTES_MAX],
    ];
    if (concurrentStreamsMax < 2 ** 32 - 1) settings.unshift([Setting.MaxConcurrentStreams, concurrentStreamsMax]);
    this.#writer.settings(settings);
    this.#writer.windowUpdate(0, CONNECTION_WINDOW_BYTES - DEFAULT_WINDOW_BYTES);
    const onTimeout = () => {
      if (!this.#hasSettings) this.destroy();
    };
    this.#timer = clock.after(HANDSHAKE_TIMEOUT_MS, onTimeout, { unref: true });
    readDirectly(socket, (chunk) => this.#receive(chunk));
    socket.on("drain", () => {
      this.#writer.drained();
      try {
        this.#multiplexer.pump();
      } catch (error) {
        this.#fail(error);
      }
    });
    for (const event of ["end", "error", "close"]) socket.on(event, () => inputGate.run(this, () => this.destroy()));
    socket.resume();
  }

  openStreams(): readonly ServerStream[] {
    return [...this.#multiplexer.streams.values()];
  }

  // ---- reading

  #receive(chunk: Buffer): void {
    if (this.#isClosed) return;
    // Complete a partial frame separately, so that the rest of the chunk need not be copied.
    const missingBytes = this.#missingBytes();
    if (missingBytes > 0 && missingBytes < chunk.length) {
      this.#receive(chunk.subarray(0, missingBytes));
      this.#receive(chunk.subarray(missingBytes));
      return;
    }
    this.#lastReadMs = this.#options.clock.monotonicMs();
    this.#pending = this.#pending ? Buffer.concat([this.#pending, chunk]) : chunk;
    if (this.#isInBacklog) this.#socket.pause();
    else if (inputGate.isTurnFull()) this.#readAfter(inputGate.next(this, this.#pending.length));
    else this.#read();
  }

  /** Returns the number of bytes that the first pending frame lacks; not positive if none, or if unknown. */
  #missingBytes(): number {
    const pending = this.#pending;
    if (!pending || !this.#hasPreface || pending.length < FRAME_HEADER_BYTES) return 0;
    return FRAME_HEADER_BYTES + pending.readUIntBE(0, 3) - pending.length;
  }

  /** Handles pending frames for at most one time slice. */
  #read(): void {
    const bytes = this.#pending;
    if (!bytes) return;
    this.#pending = undefined;
    const { clock } = this.#options;
    const startedMs = clock.monotonicMs();
    this.#lastReadMs = startedMs;
    let at = 0;
    let uncheckedBytes = 0;
    try {
      if (!this.#hasPreface) {
        if (bytes.length < PREFACE.length) {
          this.#pending = bytes;
          return;
        }
        if (bytes.compare(PREFACE, 0, PREFACE.length, 0, PREFACE.length) !== 0) {
          throw protocolError("invalid connection preface");
        }
        this.#hasPreface = true;
        at = PREFACE.length;
      }
      while (bytes.length - at >= FRAME_HEADER_BYTES) {
        const length = ((bytes[at] as number) << 16) | ((bytes[at + 1] as number) << 8) | (bytes[at + 2] as number);
        if (length > DEFAULT_FRAME_BYTES) throw frameSizeError("frame too large");
        const end = at + FRAME_HEADER_BYTES + length;
        if (end > bytes.length) break;
        const type = bytes[at + 3] as number;
        const flags = bytes[at + 4] as number;
        const streamId = bytes.readUInt32BE(at + 5) & 0x7fffffff;
        this.#frame(type, flags, streamId, bytes.subarray(at + FRAME_HEADER_BYTES, end));
        if (this.#isClosed) return;
        at = end;
        uncheckedBytes += length + FRAME_COST_BYTES;
        if (uncheckedBytes < CLOCK_CHECK_BYTES) continue;
        uncheckedBytes = 0;
        if (clock.monotonicMs() - startedMs > INPUT_SLICE_MS) {
          this.#readAfter(backlog.next(this));
          break;
        }
      }
    } catch (error) {
      this.#fail(error);
      return;
    }
    // The incomplete frame must not pin the whole chunk in memory.
    if (at < bytes.length) this.#pending = at === 0 ? bytes : keepBytes(bytes.subarray(at));
  }

  #fail(error: unknown): void {
    if (error instanceof ConnectionError) this.#closeWithGoAway(error.code, error.message);
    else {
      this.#options.onFault(error);
      this.#closeWithGoAway(ErrorCode.InternalError, "internal error");
    }
  }

  /** Handles the remaining frames later, so that other connections get their turn. */
  #readAfter(turn: Promise<void>): void {
    this.#socket.pause();
    this.#isInBacklog = true;
    void turn.then(() => {
      this.#isInBacklog = false;
      this.#read();
      if (!this.#isInBacklog && !this.#writer.isReadingStopped) this.#socket.resume();
    });
  }

  #frame(type: number, flags: number, streamId: number, payload: Buffer): void {
    if (this.#block && (type !== FrameType.Continuation || streamId !== this.#block.streamId)) {
      throw protocolError("a header block was interrupted");
    }
    if (!this.#hasSettings && type !== FrameType.Settings) throw protocolError("SETTINGS must come first");
    switch (type) {
      case FrameType.Data:
        this.#data(flags, streamId, payload);
        return;
      case FrameType.Headers:
        this.#headers(flags, streamId, payload);
        return;
      case FrameType.Continuation:
        this.#continuation(flags, streamId, payload);
        return;
      case FrameType.RstStream:
        this.#reset(streamId, payload);
        return;
      case FrameType.Settings:
        this.#settings(flags, streamId, payload);
        return;
      case FrameType.Ping:
        this.#ping(flags, streamId, payload);
        return;
      case FrameType.WindowUpdate:
        this.#windowUpdate(streamId, payload);
        return;
      case FrameType.GoAway:
        if (streamId !== 0) throw protocolError("GOAWAY on a stream");
        if (payload.length < 8) throw frameSizeError("GOAWAY too short");
        this.#guard.idleFrame();
        return;
      case FrameType.Priority:
        if (streamId === 0) throw protocolError("PRIORITY on the connection");
        this.#guard.idleFrame();
        return;
      case FrameType.PushPromise:
        throw protocolError("a client cannot push");
      default:
        this.#guard.idleFrame();
    }
  }

  #data(flags: number, streamId: number, payload: Buffer): void {
    if (streamId === 0) throw protocolError("DATA on the connection");
    if (streamId > this.#lastStreamId) throw protocolError("DATA on an idle stream");
    const { length } = payload;
    const isEnd = (flags & Flag.EndStream) !== 0;
    if (length > this.#receiveWindow) throw flowControlError("flow control window exceeded");
    if (length === 0 && !isEnd) this.#guard.idleFrame();
    this.#receiveWindow -= length;
    this.#unreturned += length;
    if (this.#unreturned >= WINDOW_RETURN_BYTES) {
      this.#writer.windowUpdate(0, this.#unreturned);
      this.#receiveWindow += this.#unreturned;
      this.#unreturned = 0;
    }
    const stream = this.#multiplexer.streams.get(streamId);
    if (!stream) return; // reset or answered recently; these bytes were already on their way
    if (stream.isRemoteEnded) {
      this.#streamError(stream, ErrorCode.StreamClosed);
      return;
    }
    if (length > stream.receiveWindow) {
      this.#streamError(stream, ErrorCode.FlowControlError);
      return;
    }
    stream.receiveWindow -= length;
    const body = unpad(flags, payload);
    // Padding is never delivered, so return its window here.
    if (body.length < length) stream.giveWindow(length - body.length);
    if (body.length > 0) stream.events?.onData(body);
    if (isEnd && !stream.isGone) stream.endRequest();
  }

  #headers(flags: number, streamId: number, payload: Buffer): void {
    if (streamId === 0 || streamId % 2 === 0) throw protocolError("HEADERS with an invalid stream ID");
    let fragment = unpad(flags, payload);
    if ((flags & Flag.Priority) !== 0) {
      if (fragment.length < 5) throw frameSizeError("HEADERS too short");
      fragment = fragment.subarray(5);
    }
    const isEnd = (flags & Flag.EndStream) !== 0;
    if ((flags & Flag.EndHeaders) !== 0) {
      this.#headerBlock(streamId, fragment, isEnd);
      return;
    }
    this.#block = { streamId, isEnd, parts: [Buffer.from(fragment)], bytes: fragment.length, count: 0 };
  }

  #continuation(flags: number, streamId: number, payload: Buffer): void {
    const block = this.#block;
    if (!block) throw protocolError("CONTINUATION without HEADERS");
    block.parts.push(Buffer.from(payload));
    block.bytes += payload.length;
    block.count++;
    if (block.bytes > HEADER_BLOCK_BYTES_MAX || block.count > CONTINUATIONS_MAX) {
      throw new ConnectionError(ErrorCode.EnhanceYourCalm, "header block too large");
    }
    if ((flags & Flag.EndHeaders) === 0) return;
    this.#block = undefined;
    this.#headerBlock(streamId, Buffer.concat(block.parts), block.isEnd);
  }

  #headerBlock(streamId: number, block: Buffer, isEnd: boolean): void {
    // Always decode: the dynamic table belongs to the connection.
    const headers = this.#decoder.read(block);
    if (headers) traceHeaders?.(headers.fields);
    const { streams } = this.#multiplexer;
    const known = streams.get(streamId);
    if (known) {
      // Request trailers have no effect.
      if (known.isRemoteEnded || !isEnd) this.#streamError(known, ErrorCode.ProtocolError);
      else known.endRequest();
      return;
    }
    if (streamId <= this.#lastStreamId) {
      throw new ConnectionError(ErrorCode.StreamClosed, "HEADERS on a closed stream");
    }
    this.#lastStreamId = streamId;
    // The client may not have seen our SETTINGS or GOAWAY yet.
    const isRefused = this.#isGoingAway || streams.size >= this.#options.concurrentStreamsMax;
    if (isRefused || !headers) {
      this.#writer.reset(streamId, isRefused ? ErrorCode.RefusedStream : ErrorCode.EnhanceYourCalm);
      this.#guard.idleFrame();
      return;
    }
    // Handlers may copy the headers.
    const costBytes = STREAM_COST_BYTES + 2 * headers.sizeBytes;
    const stream = new ServerStream(streamId, this.#multiplexer, this.#lastReadMs, costBytes);
    stream.isRemoteEnded = isEnd;
    this.#multiplexer.add(stream);
    if (this.#isClosed) return;
    this.#options.onRequest(stream, headers);
    if (isEnd && !stream.isGone) stream.events?.onEnd();
  }

  /** Resets a stream after an invalid frame. Counts as a rapid reset, since clients can provoke it (CVE-2025-8671). */
  #streamError(stream: ServerStream, errorCode: number): void {
    this.#guard.rapidReset();
    stream.reset(errorCode);
  }

  #reset(streamId: number, payload: Buffer): void {
    if (streamId === 0) throw protocolError("RST_STREAM on the connection");
    if (payload.length !== 4) throw frameSizeError("RST_STREAM with an invalid length");
    if (streamId > this.#lastStreamId) throw protocolError("RST_STREAM on an idle stream");
    const stream = this.#multiplexer.streams.get(streamId);
    if (!stream) {
      this.#guard.idleFrame(); // sent before the client received our response
      return;
    }
    if (!stream.hasHeaders && this.#lastReadMs - stream.openedMs < RAPID_RESET_MS) this.#guard.rapidReset();
    stream.abandon();
  }

  #settings(flags: number, streamId: number, payload: Buffer): void {
    if (streamId !== 0) throw protocolError("SETTINGS on a stream");
    if ((flags & Flag.Ack) !== 0) {
      if (payload.length !== 0) throw frameSizeError("SETTINGS ack with a payload");
      this.#guard.idleFrame();
      return;
    }
    if (payload.length % 6 !== 0) throw frameSizeError("SETTINGS with an invalid length");
    this.#guard.idleFrame();
    this.#hasSettings = true;
    const multiplexer = this.#multiplexer;
    for (let at = 0; at < payload.length; at += 6) {
      const value = payload.readUInt32BE(at + 2);
      switch (payload.readUInt16BE(at)) {
        case Setting.HeaderTableSize:
          multiplexer.encoder.setPeerTableBytes(value);
          break;
        case Setting.EnablePush:
          if (value > 1) throw protocolError("ENABLE_PUSH must be 0 or 1");
          break;
        case Setting.InitialWindowSize:
          if (value > WINDOW_BYTES_MAX) throw flowControlError("window too large");
          this.#guard.idleFrame(multiplexer.streams.size / STREAMS_PER_IDLE_FRAME);
          multiplexer.setStreamWindow(value);
          break;
        case Setting.MaxFrameSize:
          if (value < DEFAULT_FRAME_BYTES || value > FRAME_BYTES_LIMIT) {
            throw protocolError("MAX_FRAME_SIZE out of bounds");
          }
          multiplexer.frameBytesMax = value;
          break;
        default:
          break;
      }
    }
    this.#writer.settingsAck();
    multiplexer.pump();
    this.#startKeepAlive();
  }

  #ping(flags: number, streamId: number, payload: Buffer): void {
    if (streamId !== 0) throw protocolError("PING on a stream");
    if (payload.length !== 8) throw frameSizeError("PING with an invalid length");
    if ((flags & Flag.Ack) !== 0) {
      this.#guard.idleFrame();
      return;
    }
    this.#writer.ping(payload, true);
    this.#guard.ping(this.#writer.hasSentResponse, this.#multiplexer.streams.size > 0);
    this.#writer.hasSentResponse = false;
  }

  #windowUpdate(streamId: number, payload: Buffer): void {
    if (payload.length !== 4) throw frameSizeError("WINDOW_UPDATE with an invalid length");
    const increment = payload.readUInt32BE(0) & 0x7fffffff;
    const multiplexer = this.#multiplexer;
    if (increment > 0 && increment <= multiplexer.returnable) multiplexer.returnable -= increment;
    else this.#guard.idleFrame();
    if (streamId === 0) {
      if (increment === 0) throw protocolError("WINDOW_UPDATE with an increment of 0");
      multiplexer.sendWindow += increment;
      if (multiplexer.sendWindow > WINDOW_BYTES_MAX) throw flowControlError("window too large");
      multiplexer.pump();
      return;
    }
    if (streamId > this.#lastStreamId) throw protocolError("WINDOW_UPDATE on an idle stream");
    const stream = multiplexer.streams.get(streamId);
    if (!stream) return; // closed recently
    stream.sendWindow += increment;
    if (increment === 0) this.#streamError(stream, ErrorCode.ProtocolError);
    else if (stream.sendWindow > WINDOW_BYTES_MAX) this.#streamError(stream, ErrorCode.FlowControlError);
    else {
      multiplexer.waitIfReady(stream);
      multiplexer.pump();
    }
  }

  // ---- lifecycle

  #startKeepAlive(): void {
    const { clock, keepAlive } = this.#options;
    const { intervalMs, timeoutMs } = keepAlive;
    this.#timer?.cancel();
    this.#timer = undefined;
    if (intervalMs <= 0 || timeoutMs <= 0 || this.#isClosed) return;
    const checkIdle = () => {
      const silentMs = clock.monotonicMs() - this.#lastReadMs;
      if (silentMs < intervalMs) {
        this.#timer = clock.after(intervalMs - silentMs, checkIdle, { unref: true });
        return;
      }
      this.#writer.ping(Buffer.alloc(8), false);
      const pingedMs = clock.monotonicMs();
      const checkAnswered = () => (this.#lastReadMs < pingedMs ? this.destroy() : checkIdle());
      this.#timer = clock.after(timeoutMs, checkAnswered, { unref: true });
    };
    this.#timer = clock.after(intervalMs, checkIdle, { unref: true });
  }

  /** Accepts no new requests, and closes the connection when the open ones are answered. */
  goAway(): void {
    if (this.#isClosed || this.#isGoingAway) return;
    this.#isGoingAway = true;
    this.#writer.goAway(2 ** 31 - 1, ErrorCode.NoError, "");
    this.#multiplexer.whenEmpty(() => this.#closeWithGoAway(ErrorCode.NoError, ""));
  }

  /** Flushes the buffered frames, followed by GOAWAY, and closes the connection. */
  #closeWithGoAway(errorCode: number, reason: string): void {
    if (this.#isClosed) return;
    this.#writer.goAway(this.#lastStreamId, errorCode, reason);
    this.#writer.flush();
    const socket = this.#socket;
    socket.end();
    // Do not keep the socket for a client that does not read or does not close its side.
    const timer = this.#options.clock.after(LINGER_TIMEOUT_MS, () => socket.destroy(), { unref: true });
    socket.once("close", () => timer.cancel());
    this.#closed();
  }

  /** Closes the connection immediately. */
  destroy(): void {
    this.#socket.destroy();
    this.#closed();
  }

  #closed(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#pending = undefined;
    this.#block = undefined;
    this.#memory.close();
    this.#abandon([...this.#multiplexer.streams.values()]);
  }

  #abandon(streams: ServerStream[]): void {
    for (const stream of streams.splice(-STREAMS_ENDED_PER_SLICE)) stream.abandon();
    if (streams.length > 0) void backlog.next(this).then(() => this.#abandon(streams));
    else this.#options.onClose();
  }
}

/** Returns the payload of a frame without its padding. */
function unpad(flags: number, payload: Buffer): Buffer {
  if ((flags & Flag.Padded) === 0) return payload;
  const padding = payload[0];
  if (padding === undefined || padding >= payload.length) throw protocolError("padding exceeds the frame length");
  return payload.subarray(1, payload.length - padding);
}
