/**
 * Reference for the gRPC server: the same interface on `@grpc/grpc-js`, so that tests can compare both. The library only
 * carries bytes; messages are decoded and encoded here, so handlers, limits and error texts are the same.
 *
 * The library has its own texts for some errors (message too large, deadline exceeded, unknown method);
 * {@link rewriteStatus} replaces them with grpc-go's where it can. It does not check how often clients ping, and refuses
 * requests that are not gRPC.
 */
import type { EventEmitter } from "node:events";
import type { Duplex } from "node:stream";
import {
  type ConnectionInjector,
  Metadata,
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  type ServerInterceptor,
  type ServerUnaryCall,
  type ServerWritableStream,
  type sendUnaryData,
} from "@grpc/grpc-js";
import { Code } from "@etcd-ts/client/wire";
import { asBuffer } from "../../lib/bytes.ts";
import { CallbackResult } from "../../lib/wait.ts";
import {
  type CallContext,
  type CallMetadata,
  EncodedMessage,
  type MethodDescriptor,
  type MethodKind,
  type PeerInfo,
  type ResponseSink,
  type StreamHandler,
  type UnaryHandler,
  StreamedMessage,
} from "../handlers.ts";
import type { RpcServer, RpcServerOptions } from "../server.ts";
import {
  canceledError,
  deadlineError,
  decodeRequest,
  endingStatus,
  type StatusError,
  stoppedError,
  tooLargeMessage,
} from "../status.ts";

type AnyCall =
  ServerUnaryCall<Buffer, Buffer> | ServerWritableStream<Buffer, Buffer> | ServerDuplexStream<Buffer, Buffer>;

class JsMetadata implements CallMetadata {
  readonly #metadata: Metadata;

  constructor(metadata: Metadata) {
    this.#metadata = metadata;
  }

  get(name: string): string | undefined {
    const [value] = this.#metadata.get(name);
    return value === undefined ? undefined : String(value);
  }
}

/** Per-call state that the library does not keep. */
class JsCall implements CallContext {
  readonly path: string;
  readonly kind: MethodKind;
  readonly metadata: CallMetadata;
  readonly peer: PeerInfo;
  readonly deadlineMs: number | undefined;
  /** Set once the call has ended for the caller; nothing can be sent after that. */
  over: StatusError | undefined;
  #abort: AbortController | undefined;
  readonly #whenOver: (() => void)[] = [];

  constructor(method: MethodDescriptor, call: AnyCall, peer: PeerInfo, { clock }: Pick<RpcServerOptions, "clock">) {
    this.path = method.path;
    this.kind = method.kind;
    this.metadata = new JsMetadata(call.metadata);
    this.peer = peer;
    const deadline = call.getDeadline();
    this.deadlineMs =
      typeof deadline === "number" && !Number.isFinite(deadline)
        ? undefined
        : clock.monotonicMs() + (Number(deadline) - clock.nowMs());
    (call as EventEmitter).on("cancelled", () => {
      const isLate = this.deadlineMs !== undefined && clock.monotonicMs() >= this.deadlineMs - 1;
      this.end(isLate ? deadlineError() : canceledError());
    });
    if (call.cancelled) this.end(canceledError());
  }

  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    if (this.over && !this.#abort.signal.aborted) this.#abort.abort(this.over);
    return this.#abort.signal;
  }

  end(reason: StatusError): void {
    if (this.over) return;
    this.over = reason;
    this.#abort?.abort(reason);
    for (const fn of this.#whenOver) fn();
  }

  whenOver(fn: () => void): void {
    if (this.over) fn();
    else this.#whenOver.push(fn);
  }
}

const LARGER = /^Received message larger than max \((\d+) vs\.? (\d+)\)/;

function rewriteStatus(code: number, details: string): { code: number; details: string } {
  const larger = LARGER.exec(details);
  if (larger) return { code, details: tooLargeMessage(Number(larger[1]), Number(larger[2])) };
  if (code === Code.DeadlineExceeded && details === "Deadline exceeded") {
    return { code, details: "context deadline exceeded" };
  }
  return { code, details };
}

const inGrpcGoWords: ServerInterceptor = (_method, call) => {
  const send = call.sendStatus.bind(call);
  call.sendStatus = (status) =>
    send({ ...status, ...rewriteStatus(status.code ?? Code.Unknown, status.details ?? "") });
  return call as ReturnType<ServerInterceptor>;
};

const UNKNOWN_PEER: PeerInfo = { address: "@", isTls: false, commonName: undefined };

class GrpcJsServer implements RpcServer {
  readonly #options: RpcServerOptions;
  readonly #server: Server;
  readonly #injector: ConnectionInjector;
  /** Peers by the address that the library reports for a call. */
  readonly #peers = new Map<string, PeerInfo>();
  readonly #sockets = new Set<Duplex>();
  /** Open calls that stop() ends instead of waiting for them. */
  readonly #lasting = new Set<JsCall>();

  constructor(options: RpcServerOptions) {
    this.#options = options;
    const { limits, keepAlive } = options;
    this.#server = new Server({
      interceptors: [inGrpcGoWords],
      "grpc.max_receive_message_length": limits.requestBytesMax,
      "grpc.max_send_message_length": -1,
      "grpc.max_concurrent_streams": limits.concurrentStreamsMax,
      "grpc.enable_channelz": 0,
      ...(keepAlive.intervalMs > 0 && keepAlive.timeoutMs > 0
        ? { "grpc.keepalive_time_ms": keepAlive.intervalMs, "grpc.keepalive_timeout_ms": keepAlive.timeoutMs }
        : {}),
    });
    for (const { service, handlers } of options.services) {
      for (const [name, method] of Object.entries(service.methods)) {
        this.#register(method, handlers[name]);
      }
    }
    this.#injector = this.#server.createConnectionInjector(ServerCredentials.createInsecure());
  }

  accept(socket: Duplex, peer: PeerInfo): void {
    const { remoteAddress, remotePort } = socket as Duplex & { remoteAddress?: string; remotePort?: number };
    const key = remoteAddress === undefined ? undefined : `${remoteAddress}:${remotePort}`;
    if (key !== undefined) this.#peers.set(key, peer);
    this.#sockets.add(socket);
    socket.once("close", () => {
      this.#sockets.delete(socket);
      if (key !== undefined && this.#peers.get(key) === peer) this.#peers.delete(key);
    });
    this.#injector.injectConnection(socket);
  }

  async stop(graceMs: number): Promise<void> {
    const done = Promise.withResolvers<void>();
    const timer = this.#options.clock.after(graceMs, () => this.destroy());
    this.#server.tryShutdown(() => done.resolve());
    this.#injector.drain(graceMs);
    for (const call of this.#lasting) call.end(stoppedError());
    await done.promise;
    timer.cancel();
  }

  destroy(): void {
    this.#injector.destroy();
    this.#server.forceShutdown();
    for (const socket of this.#sockets) socket.destroy();
  }

  #register(method: MethodDescriptor, handler: unknown): void {
    const asIs = (bytes: Buffer) => bytes;
    switch (method.kind) {
      case "unary": {
        const run = handler as UnaryHandler<MethodDescriptor>;
        this.#server.register(
          method.path,
          (call: ServerUnaryCall<Buffer, Buffer>, reply: sendUnaryData<Buffer>) =>
            this.#unary(method, run, call, reply),
          asIs,
          asIs,
          "unary",
        );
        break;
      }
      case "serverStream": {
        const run = handler as StreamHandler<MethodDescriptor>;
        this.#server.register(
          method.path,
          (call: ServerWritableStream<Buffer, Buffer>) => void this.#stream(method, run, call, call.request),
          asIs,
          asIs,
          "serverStream",
        );
        break;
      }
      default: {
        const run = handler as StreamHandler<MethodDescriptor>;
        this.#server.register(
          method.path,
          (call: ServerDuplexStream<Buffer, Buffer>) => void this.#stream(method, run, call, undefined),
          asIs,
          asIs,
          "bidi",
        );
      }
    }
  }

  #context(method: MethodDescriptor, call: AnyCall): JsCall {
    const context = new JsCall(method, call, this.#peers.get(call.getPeer()) ?? UNKNOWN_PEER, this.#options);
    if (method.kind !== "unary" || this.#options.waitingMethods?.has(method.path)) {
      this.#lasting.add(context);
      context.whenOver(() => this.#lasting.delete(context));
    }
    return context;
  }

  #decode(method: MethodDescriptor, context: JsCall, bytes: Uint8Array): unknown {
    this.#options.hooks?.received?.(context, bytes.length);
    return decodeRequest(method, bytes, this.#options.limits);
  }

  #encode(method: MethodDescriptor, context: JsCall, answer: unknown): Buffer {
    const message = answer instanceof StreamedMessage ? answer.whole() : answer;
    const bytes =
      message instanceof EncodedMessage
        ? message.pieces.length === 1
          ? asBuffer(message.pieces[0] as Uint8Array)
          : Buffer.concat(message.pieces, message.byteLength)
        : asBuffer(method.response.encode(message as never));
    this.#options.hooks?.sent?.(context, bytes.length);
    return bytes;
  }

  async #unary(
    method: MethodDescriptor,
    run: UnaryHandler<MethodDescriptor>,
    call: ServerUnaryCall<Buffer, Buffer>,
    reply: sendUnaryData<Buffer>,
  ): Promise<void> {
    const { hooks } = this.#options;
    const context = this.#context(method, call);
    let hasStarted = false;
    try {
      hooks?.started?.(context);
      hasStarted = true;
      hooks?.admit?.(context);
      const request = this.#decode(method, context, call.request);
      const pending = run(request as never, context);
      const bytes = this.#encode(
        method,
        context,
        pending instanceof Promise || pending instanceof CallbackResult ? await pending : pending,
      );
      hooks?.ended?.(context, context.over);
      reply(null, bytes);
    } catch (error) {
      const status = endingStatus(error, method.path, this.#options);
      if (hasStarted) hooks?.ended?.(context, status);
      reply({ code: status.code, details: status.message });
    }
    context.end(canceledError());
  }

  async #stream(
    method: MethodDescriptor,
    run: StreamHandler<MethodDescriptor>,
    call: ServerWritableStream<Buffer, Buffer> | ServerDuplexStream<Buffer, Buffer>,
    only: Buffer | undefined,
  ): Promise<void> {
    const { hooks } = this.#options;
    const context = this.#context(method, call);
    let hasStarted = false;
    try {
      hooks?.started?.(context);
      hasStarted = true;
      hooks?.admit?.(context);
      const requests =
        only === undefined
          ? this.#requests(method, context, call as ServerDuplexStream<Buffer, Buffer>)
          : this.#onlyRequest(method, context, only);
      await run(requests as AsyncIterable<never>, this.#sink(method, context, call), context);
      hooks?.ended?.(context, undefined);
      call.end();
    } catch (error) {
      const status = endingStatus(error, method.path, this.#options);
      if (hasStarted) hooks?.ended?.(context, status);
      call.emit("error", { code: status.code, details: status.message });
    }
    // Release everything that still waits on this call, such as a request reader or a timer of the handler.
    context.end(canceledError());
  }

  async *#onlyRequest(method: MethodDescriptor, context: JsCall, bytes: Buffer): AsyncGenerator<unknown> {
    yield this.#decode(method, context, bytes);
  }

  async *#requests(
    method: MethodDescriptor,
    context: JsCall,
    call: ServerDuplexStream<Buffer, Buffer>,
  ): AsyncGenerator<unknown> {
    const queue: Buffer[] = [];
    let isEnded = false;
    let waiter: PromiseWithResolvers<void> | undefined;
    const wake = () => waiter?.resolve();
    call.on("data", (bytes: Buffer) => {
      queue.push(bytes);
      call.pause();
      wake();
    });
    call.on("end", () => {
      isEnded = true;
      wake();
    });
    context.whenOver(wake);
    for (;;) {
      const bytes = queue.shift();
      if (bytes) {
        yield this.#decode(method, context, bytes);
        if (queue.length === 0) call.resume();
        continue;
      }
      if (context.over) throw context.over;
      if (isEnded) return;
      waiter = Promise.withResolvers<void>();
      await waiter.promise;
      waiter = undefined;
    }
  }

  #sink(
    method: MethodDescriptor,
    context: JsCall,
    call: ServerWritableStream<Buffer, Buffer> | ServerDuplexStream<Buffer, Buffer>,
  ): ResponseSink<unknown> {
    const waiters = new Set<PromiseWithResolvers<void>>();
    const settle = () => {
      for (const waiter of waiters) context.over ? waiter.reject(context.over) : waiter.resolve();
      waiters.clear();
    };
    call.on("drain", settle);
    context.whenOver(settle);
    return {
      write: (message) => {
        if (context.over) throw context.over;
        return call.write(this.#encode(method, context, message));
      },
      drained: () => {
        if (context.over) return Promise.reject(context.over);
        if (!call.writableNeedDrain) return Promise.resolve();
        const waiter = Promise.withResolvers<void>();
        waiters.add(waiter);
        return waiter.promise;
      },
      flushHeaders: () => {
        if (!context.over) call.sendMetadata(new Metadata());
      },
    };
  }
}

export function createRpcServer(options: RpcServerOptions): RpcServer {
  return new GrpcJsServer(options);
}
