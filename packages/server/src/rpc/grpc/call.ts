/**
 * One gRPC call: splits its stream into messages, runs the handler, and sends the responses. Statuses, limits and texts
 * are grpc-go's.
 *
 * A unary call whose message arrives in one frame needs no copy and no queue: the message is decoded from the socket's
 * buffer, and the response goes into the connection's write buffer, which is flushed on the next tick.
 */
import { Code } from "@etcd-ts/client/wire";
import { backlog, INPUT_SLICE_MS } from "../../lib/scheduling/backlog.ts";
import { copyBytes } from "../../lib/bytes.ts";
import type { Timer } from "../../lib/clock.ts";
import { PIECE_COST_BYTES } from "../../lib/scheduling/memory-budget.ts";
import { CallbackResult, type ResultListener } from "../../lib/wait.ts";
import {
  type CallContext,
  type CallMetadata,
  EncodedMessage,
  type MethodDescriptor,
  type MethodKind,
  type PeerInfo,
  type ResponseSink,
  SharedMessage,
  StreamedMessage,
  type StreamHandler,
  type UnaryHandler,
} from "../handlers.ts";
import { ARRIVAL_AT_STOP_MS } from "../limits.ts";
import { HeldRequest } from "../held-request.ts";
import { ErrorCode, type ServerStream, type StreamEvents } from "../http2/index.ts";
import type { RpcServerOptions } from "../server.ts";
import {
  canceledError,
  deadlineError,
  decodeRequest,
  endingStatus,
  StatusError,
  stoppedError,
  tooLargeMessage,
} from "../status.ts";
import {
  decompress,
  finishOk,
  finishWithError,
  messagePrefix,
  PartialMessage,
  PREFIX_BYTES,
  sendHeaders,
  writeMessage,
} from "./framing.ts";

type CallOptions = Pick<RpcServerOptions, "clock" | "hooks" | "limits" | "logger" | "onFatal">;

/** Parsed request headers; shared by all requests that send the same header block. */
export interface RequestHead {
  readonly method: MethodDescriptor;
  readonly handler: unknown;
  readonly metadata: CallMetadata;
  readonly encoding: string | undefined;
  readonly timeoutMs: number | undefined;
}

/** End reason of calls that were answered or whose stream is gone. One shared instance, as its stack is irrelevant. */
const CANCELED = canceledError();

const NO_MORE_MESSAGES: IteratorResult<unknown> = { value: undefined, done: true };

/** Splitting pauses at this many unread messages, because a 5-byte message takes hundreds of bytes in memory. */
const UNREAD_MESSAGES_MAX = 16;
/** Unsplit pieces below this size are joined, so that a full stream window has only a few hundred pieces. */
const UNSPLIT_PIECE_BYTES = 1024;

/** The context for the handler, and the listener for the stream's events. */
export class GrpcCall implements CallContext, StreamEvents, ResultListener<unknown> {
  readonly path: string;
  readonly kind: MethodKind;
  readonly peer: PeerInfo;
  readonly metadata: CallMetadata;
  readonly deadlineMs: number | undefined;
  /** Set once the call has ended for the caller. */
  over: StatusError | undefined;
  readonly #head: RequestHead;
  readonly #options: CallOptions;
  readonly #stream: ServerStream;
  readonly #request: HeldRequest;
  #abort: AbortController | undefined;
  #whenOver: (() => void)[] | undefined;
  #timer: Timer | undefined;
  #hasReportedEnd = false;

  /** Message whose end has not arrived yet. */
  #partial: PartialMessage | undefined;
  #hasMessage = false;
  /** Messages of a stream that its handler has not read yet. */
  readonly #unread: { readonly flag: number; readonly bytes: Buffer; readonly owedBytes: number }[] | undefined;
  /** Data that follows the unread messages and is not split into messages yet. */
  #unsplit: Buffer[] | undefined;
  #isRequestEnded = false;
  /** Set while the handler waits for a message. */
  #reader: PromiseWithResolvers<IteratorResult<unknown>> | undefined;
  /** End of the time slice in which the handler may read queued messages without yielding. */
  #sliceEndMs: number | undefined;
  #drain: PromiseWithResolvers<void> | undefined;
  #sent: PromiseWithResolvers<void> | undefined;

  constructor(options: CallOptions, stream: ServerStream, head: RequestHead, peer: PeerInfo) {
    const { method, metadata, timeoutMs } = head;
    this.#options = options;
    this.#head = head;
    this.#stream = stream;
    this.#request = new HeldRequest(stream);
    this.path = method.path;
    this.kind = method.kind;
    this.peer = peer;
    this.metadata = metadata;
    this.#unread = this.kind === "unary" ? undefined : [];
    this.deadlineMs = timeoutMs === undefined ? undefined : options.clock.monotonicMs() + timeoutMs;
  }

  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    if (this.over && !this.#abort.signal.aborted) this.#abort.abort(this.over);
    return this.#abort.signal;
  }

  chargeMemory(bytes: number): void {
    this.#stream.chargeMemory(bytes);
  }

  whenOver(callback: () => void): void {
    if (this.over) callback();
    else if (this.#whenOver) this.#whenOver.push(callback);
    else this.#whenOver = [callback];
  }

  /** Admits the call and starts a streaming handler; a unary handler starts when its message is complete. */
  begin(): void {
    const { hooks } = this.#options;
    hooks?.started?.(this);
    try {
      hooks?.admit?.(this);
    } catch (error) {
      this.#fail(error);
      return;
    }
    if (this.kind !== "unary") void this.#runStream();
  }

  // ---- stream events

  onData(bytes: Buffer): void {
    if (this.over) {
      this.#stream.giveWindow(bytes.length);
      return;
    }
    const rest = this.#unsplit?.length ? bytes : this.#split(bytes);
    if (!rest) return;
    this.#unsplit ??= [];
    const unsplit = this.#unsplit;
    const last = unsplit.at(-1);
    if (last && last.length < UNSPLIT_PIECE_BYTES) {
      if (this.#stream.hold(rest.length)) unsplit[unsplit.length - 1] = copyBytes(Buffer.concat([last, rest]));
    } else if (this.#stream.hold(rest.length + PIECE_COST_BYTES)) unsplit.push(copyBytes(rest));
  }

  onEnd(): void {
    this.#isRequestEnded = true;
    if (this.over || this.#unsplit?.length) return;
    if (this.#partial) this.#fail(new StatusError(Code.Internal, "unexpected EOF"));
    else if (this.kind === "unary" && !this.#hasMessage) this.#fail(new StatusError(Code.Internal, "EOF"));
    else this.#wakeReader();
  }

  onGone(): void {
    this.#end(CANCELED);
    this.#reportEnd(this.over);
  }

  onDrain(): void {
    this.#drain?.resolve();
    this.#drain = undefined;
  }

  // ---- incoming messages

  /** Splits data into messages. Returns the remaining bytes if the queue of unread messages is full. */
  #split(bytes: Buffer): Buffer | undefined {
    let rest = bytes;
    while (rest.length > 0 && !this.over) {
      if (this.#unread?.length === UNREAD_MESSAGES_MAX) return rest;
      const length = this.#partial || rest.length < PREFIX_BYTES ? undefined : rest.readUInt32BE(1);
      if (length !== undefined) {
        if (!this.#checkLength(length)) return undefined;
        const end = PREFIX_BYTES + length;
        // Common case: the whole message is in this piece.
        if (rest.length >= end) {
          this.#message(rest[0] as number, rest.subarray(PREFIX_BYTES, end), end);
          if (rest.length === end) return undefined;
          rest = rest.subarray(end);
          continue;
        }
      }
      this.#partial ??= new PartialMessage(length);
      const partial = this.#partial;
      const taken = partial.add(rest);
      rest = rest.subarray(taken);
      this.#stream.giveWindow(taken);
      if (!this.#stream.hold(taken + PIECE_COST_BYTES) || !this.#checkLength(partial.messageBytes ?? 0))
        return undefined;
      if (!partial.isComplete) continue;
      this.#partial = undefined;
      this.#stream.hold(-(partial.byteLength + partial.pieces * PIECE_COST_BYTES));
      const whole = partial.join();
      this.#message(whole[0] as number, whole.subarray(PREFIX_BYTES), 0);
    }
    return undefined;
  }

  /** Splits further data until there is an unread message. */
  #splitMore(): void {
    while (this.#unsplit?.length && this.#unread?.length === 0) {
      const bytes = this.#unsplit.shift() as Buffer;
      this.#stream.hold(-(bytes.length + PIECE_COST_BYTES));
      const rest = this.#split(bytes);
      if (rest && this.#stream.hold(rest.length + PIECE_COST_BYTES)) this.#unsplit?.unshift(rest);
      if (this.#isRequestEnded) this.onEnd();
    }
  }

  #checkLength(length: number): boolean {
    const { requestBytesMax } = this.#options.limits;
    if (length <= requestBytesMax) return true;
    this.#fail(new StatusError(Code.ResourceExhausted, tooLargeMessage(length, requestBytesMax)));
    return false;
  }

  /** `owedBytes`: flow-control credit still owed to the client. If above 0, `bytes` is a view of the socket buffer. */
  #message(flag: number, bytes: Buffer, owedBytes: number): void {
    if (this.kind === "unary") {
      this.#stream.giveWindow(owedBytes);
      if (this.#hasMessage) return; // ignore further messages of a unary call
      this.#hasMessage = true;
      this.#runUnary(flag, bytes);
      return;
    }
    const reader = this.#reader;
    if (!reader) {
      // Replenish the window only when the handler reads, which applies backpressure to a faster client.
      if (this.#stream.hold(bytes.length + PREFIX_BYTES))
        this.#unread?.push({ flag, bytes: copyBytes(bytes), owedBytes });
      return;
    }
    this.#reader = undefined;
    try {
      reader.resolve(this.#read(flag, owedBytes > 0 ? Buffer.from(bytes) : bytes, owedBytes));
    } catch (error) {
      reader.reject(error);
    }
  }

  #read(flag: number, bytes: Buffer, owedBytes: number): IteratorResult<unknown> {
    this.#stream.giveWindow(owedBytes);
    return { value: this.#decode(this.#decompress(flag, bytes)), done: false };
  }

  #decompress(flag: number, bytes: Buffer): Buffer {
    if (flag === 0) return bytes;
    try {
      return decompress(flag, bytes, this.#head.encoding, this.#options.limits.requestBytesMax);
    } catch (error) {
      this.#fail(error);
      throw error;
    }
  }

  #decode(bytes: Buffer): unknown {
    this.#options.hooks?.received?.(this, bytes.length);
    return decodeRequest(this.#head.method, bytes, this.#options.limits, this.#request);
  }

  // ---- handlers

  #runUnary(flag: number, bytes: Buffer): void {
    try {
      const run = this.#head.handler as UnaryHandler<MethodDescriptor>;
      const answer = run(this.#decode(this.#decompress(flag, bytes)) as never, this);
      if (answer instanceof CallbackResult) {
        this.#watchDeadline();
        answer.listen(this);
        return;
      }
      if (!(answer instanceof Promise)) {
        this.#reply(answer);
        return;
      }
      this.#watchDeadline();
      answer.then(
        (message) => this.resolved(message),
        (error) => this.rejected(error),
      );
    } catch (error) {
      this.rejected(error);
    }
  }

  /** Receives the result of the handler's {@link CallbackResult}. Must not throw into the code that resolved it. */
  resolved(message: unknown): void {
    try {
      this.#reply(message);
    } catch (error) {
      this.#fail(error);
    }
  }

  rejected(error: unknown): void {
    this.#request.handlerEnded();
    this.#fail(error);
  }

  /** Throws if the message cannot be encoded. */
  #reply(message: unknown): void {
    this.#request.handlerEnded();
    if (this.over) {
      this.#reportEnd(this.over);
      return;
    }
    if (message instanceof StreamedMessage) {
      this.#replyInParts(message).catch((error: unknown) => this.#abortResponse(error, message.hasWritten));
      return;
    }
    const encoded = this.#encode(message);
    this.#timer?.cancel();
    this.#reportEnd(undefined);
    const stream = this.#stream;
    sendHeaders(stream);
    writeMessage(stream, encoded.pieces, encoded.byteLength);
    stream.chargeQueue();
    finishOk(stream);
    this.#end(CANCELED);
  }

  /**
   * Sends a response in parts. Each is encoded after the previous one is sent, so a slow caller holds only one part.
   */
  async #replyInParts(message: StreamedMessage): Promise<void> {
    this.#timer?.cancel();
    const stream = this.#stream;
    this.#options.hooks?.sent?.(this, message.byteLength);
    sendHeaders(stream);
    stream.write([messagePrefix(message.byteLength)]);
    // Do not encode anything for a client that does not read.
    if (!message.isHeld) await this.#untilSent();
    let left = message.byteLength;
    for (const pieces of message.pieces()) {
      for (const piece of pieces) left -= piece.length;
      const hasSpace = stream.write(pieces);
      // A response that is already encoded (`isHeld`) is not charged here: it counts towards the read memory limit.
      if (!message.isHeld) stream.chargeQueue();
      if (this.over) throw this.over;
      if (!hasSpace) {
        this.#drain ??= Promise.withResolvers<void>();
        await this.#drain.promise;
      }
      // Do not pause after the last part of a held response, so that the trailers are sent together with that part.
      const pause = left > 0 || !message.isHeld ? message.nextTurn?.() : undefined;
      if (pause) await pause;
      if (this.over) throw this.over;
    }
    if (left !== 0) throw new Error(`announced ${message.byteLength} bytes, but wrote ${message.byteLength - left}`);
    this.#reportEnd(undefined);
    finishOk(stream);
    this.#end(CANCELED);
  }

  /**
   * Aborts a response that has begun: headers cannot be taken back, so the stream is reset. RefusedStream tells clients
   * that a retry is safe. Most libraries then retry automatically, and receive the error if it persists. A call that
   * changed data must not be repeated, so it gets InternalError, like a call that failed because of a bug.
   */
  #abortResponse(error: unknown, hasWritten: boolean): void {
    if (this.over) {
      this.#reportEnd(this.over);
      return;
    }
    this.#options.logger.warn("response aborted", { method: this.path, error });
    const status = endingStatus(error, this.path, this.#options);
    this.#end(status);
    const isRepeatable = !hasWritten && status.code !== Code.Unknown && status.code !== Code.Internal;
    this.#stream.reset(isRepeatable ? ErrorCode.RefusedStream : ErrorCode.InternalError);
    this.#reportEnd(status);
  }

  #encode(message: unknown): EncodedMessage {
    const encoded =
      message instanceof EncodedMessage
        ? message
        : new EncodedMessage([this.#head.method.response.encode(message as never)]);
    this.#options.hooks?.sent?.(this, encoded.byteLength);
    return encoded;
  }

  async #runStream(): Promise<void> {
    try {
      const run = this.#head.handler as StreamHandler<MethodDescriptor>;
      this.#watchDeadline();
      await run(this.#requests() as AsyncIterable<never>, this.#sink(), this);
      this.#request.handlerEnded();
      if (this.over) {
        this.#reportEnd(this.over);
        return;
      }
      this.#timer?.cancel();
      this.#reportEnd(undefined);
      finishOk(this.#stream);
      this.#end(CANCELED);
    } catch (error) {
      this.rejected(error);
    }
  }

  /**
   * Returns the request messages. Written by hand because an async generator takes three microtask turns per message.
   */
  #requests(): AsyncIterable<unknown> {
    let isEnded = false;
    const end = async (): Promise<IteratorResult<unknown>> => {
      isEnded = true;
      return NO_MORE_MESSAGES;
    };
    return { [Symbol.asyncIterator]: () => ({ next: () => (isEnded ? end() : this.#nextMessage()), return: end }) };
  }

  #nextMessage(): Promise<IteratorResult<unknown>> {
    if (this.over) return Promise.reject(this.over);
    if (this.#unread?.length || this.#unsplit?.length) return this.#nextUnread();
    if (this.#isRequestEnded) return Promise.resolve(NO_MORE_MESSAGES);
    this.#sliceEndMs = undefined;
    this.#reader = Promise.withResolvers();
    return this.#reader.promise;
  }

  /** Yields after each time slice, because up to 100,000 messages can arrive together. */
  async #nextUnread(): Promise<IteratorResult<unknown>> {
    const { clock } = this.#options;
    const nowMs = clock.monotonicMs();
    this.#sliceEndMs ??= nowMs + INPUT_SLICE_MS;
    if (nowMs > this.#sliceEndMs) {
      await backlog.next(this.peer.address, this.signal);
      this.#sliceEndMs = clock.monotonicMs() + INPUT_SLICE_MS;
    }
    this.#splitMore();
    const message = this.#unread?.shift();
    if (!message) return this.#nextMessage();
    this.#stream.hold(-(message.bytes.length + PREFIX_BYTES));
    return this.#read(message.flag, message.bytes, message.owedBytes);
  }

  /** Ends the handler's wait when no message will follow. */
  #wakeReader(): void {
    if (this.over) this.#reader?.reject(this.over);
    else this.#reader?.resolve(NO_MORE_MESSAGES);
    this.#reader = undefined;
  }

  #sink(): ResponseSink<unknown> {
    const stream = this.#stream;
    let canWrite = true;
    return {
      write: (message) => {
        if (this.over) throw this.over;
        sendHeaders(stream);
        const { pieces, byteLength } = this.#encode(message);
        canWrite = writeMessage(stream, pieces, byteLength);
        if (!(message instanceof SharedMessage)) stream.chargeQueue();
        return canWrite;
      },
      drained: () => {
        if (this.over) return Promise.reject(this.over);
        if (canWrite || !stream.needsDrain) return Promise.resolve();
        this.#drain ??= Promise.withResolvers<void>();
        return this.#drain.promise;
      },
      sent: () => this.#untilSent(),
      flushHeaders: () => {
        if (!this.over) sendHeaders(stream);
      },
    };
  }

  /** Resolves when everything written has been sent. */
  #untilSent(): Promise<void> {
    if (this.over) return Promise.reject(this.over);
    const sent = Promise.withResolvers<void>();
    this.#sent = sent;
    this.#stream.whenSent(() => sent.resolve());
    return sent.promise;
  }

  // ---- end of the call

  /** Ends the call when the server stops, unless it is a unary call that will be answered soon. */
  stop(waitingMethods: RpcServerOptions["waitingMethods"]): void {
    if (this.kind !== "unary" || waitingMethods?.has(this.path)) this.#cutOff();
    else if (!this.#hasMessage) {
      this.#options.clock.after(ARRIVAL_AT_STOP_MS, () => this.#hasMessage || this.#cutOff(), { unref: true });
    }
  }

  #cutOff(): void {
    if (this.over) return;
    if (this.#stream.queuedBytes === 0) {
      this.#fail(stoppedError());
      return;
    }
    // Reset the stream, because trailers would wait behind the data queued for a slow client.
    this.#end(stoppedError());
    this.#stream.reset(ErrorCode.RefusedStream);
    this.#reportEnd(this.over);
  }

  #watchDeadline(): void {
    if (this.deadlineMs === undefined) return;
    const { clock } = this.#options;
    const leftMs = Math.max(0, this.deadlineMs - clock.monotonicMs());
    // Node's timers are limited to 2^31 ms; longer deadlines need none.
    if (leftMs < 2 ** 31) this.#timer = clock.after(leftMs, () => this.#fail(deadlineError()), { unref: true });
  }

  #reportEnd(error: StatusError | undefined): void {
    if (this.#hasReportedEnd) return;
    this.#hasReportedEnd = true;
    this.#options.hooks?.ended?.(this, error);
  }

  /** Ends the call with an error, unless it has ended already. */
  #fail(error: unknown): void {
    const status = endingStatus(error, this.path, this.#options);
    if (!this.over) finishWithError(this.#stream, status.code, status.message);
    this.#end(status);
    this.#reportEnd(status);
  }

  /** Releases everything that still waits on this call. */
  #end(reason: StatusError): void {
    if (this.over) return;
    this.over = reason;
    this.#request.callEnded();
    this.#timer?.cancel();
    this.#partial = undefined;
    this.#unsplit = undefined;
    if (this.#unread) this.#unread.length = 0;
    this.#abort?.abort(reason);
    if (this.#whenOver) for (const callback of this.#whenOver) callback();
    this.#wakeReader();
    if (this.#drain) {
      // There may be no waiter left, and an unhandled rejection would end the process.
      this.#drain.promise.catch(() => {});
      this.#drain.reject(reason);
    }
    if (this.#sent) {
      this.#sent.promise.catch(() => {});
      this.#sent.reject(reason);
    }
  }
}
