/**
 * JSON gateway: serves every method of the API as a POST request with a JSON message, streams as one JSON object per
 * line, and both over WebSockets as well. Responses match grpc-gateway v1, but the gateway does not dial the member's
 * own port: it calls the same handlers directly, with the same checks.
 */
import { ServerResponse } from "node:http";
import { Code, type Codec } from "@etcd-ts/client/wire";
import { backlog } from "../../lib/backlog.ts";
import type { Clock } from "../../lib/clock.ts";
import { JsonError, parseJson } from "../../lib/json.ts";
import type { Logger } from "../../lib/log.ts";
import { type Deferred, deferred, orAborted, Slots } from "../../lib/wait.ts";
import {
  type CallHooks,
  canceledError,
  EncodedMessage,
  endingStatus,
  HTTP_BODY_TIMEOUT_MS,
  type HttpHandler,
  type HttpRequest,
  type HttpResponse,
  type MethodDescriptor,
  type ResponseSink,
  requestTarget,
  reserveConnection,
  type ServiceRegistration,
  StatusError,
  StreamedMessage,
  type StreamHandler,
  stoppedError,
  tooLargeMessage,
  type UnaryHandler,
  whenInputEnds,
} from "../../rpc/index.ts";
import { httpError } from "../http/routes.ts";
import { GatewayCall } from "./call.ts";
import { type Carrier, HttpCarrier } from "./carrier.ts";
import { fromJson } from "./json.ts";
import { JsonSplitter } from "./json-splitter.ts";
import { JSON_PART_BYTES, jsonParts } from "./json-stream.ts";
import { isWebSocketRequest, WebSocketAcceptor, WebSocketCarrier, webSocketToken } from "./websocket.ts";

export interface GatewayOptions {
  readonly services: readonly ServiceRegistration[];
  readonly hooks: CallHooks;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Maximum size of a request message, as for gRPC. */
  readonly messageBytesMax: number;
  /** Maximum number of JSON values in one message. */
  readonly valuesMax: number;
  /**
   * Maximum number of concurrent calls; others wait. etcd's gateway has the same limit, as it uses a single connection
   * to its server.
   */
  readonly concurrentStreamsMax: number;
  /** See `RpcServerOptions.waitingMethods`. */
  readonly waitingMethods?: ReadonlySet<string>;
  readonly onFatal: (error: unknown) => void;
}

export interface Gateway {
  readonly handler: HttpHandler;
  /** Like `RpcServer.stop`, but does not abort the calls that remain after `graceMs`. */
  stop(graceMs: number): Promise<void>;
}

interface Route {
  readonly method: MethodDescriptor & { readonly request: Codec<unknown>; readonly response: Codec<unknown> };
  readonly handler: unknown;
}

/** Request characters scanned before yielding to the event loop. A slice of only brackets takes 3 ms. */
const CHARS_PER_SLICE = 32 * 1024;
/** Backpressure threshold: a stream's handler should pause when more response bytes than this are queued. */
const SINK_QUEUE_BYTES = 64 * 1024;

async function* partsOf(message: StreamedMessage): AsyncGenerator<Uint8Array> {
  for (const pieces of message.pieces()) {
    yield* pieces;
    await message.nextTurn?.();
  }
}

/** Response sink of a streaming handler. Writes one response after the other, as fast as the client reads. */
class GatewaySink implements ResponseSink<never> {
  readonly #codec: Codec<unknown>;
  readonly #call: GatewayCall;
  readonly #carrier: Carrier;
  readonly #onSent: (byteLength: number) => void;
  readonly #queue: EncodedMessage[] = [];
  #queuedBytes = 0;
  #writing: Promise<void> | undefined;

  constructor(codec: Codec<unknown>, call: GatewayCall, carrier: Carrier, onSent: (byteLength: number) => void) {
    this.#codec = codec;
    this.#call = call;
    this.#carrier = carrier;
    this.#onSent = onSent;
  }

  write(message: unknown): boolean {
    this.#call.signal.throwIfAborted();
    const encoded =
      message instanceof EncodedMessage ? message : new EncodedMessage([this.#codec.encode(message as never)]);
    this.#onSent(encoded.byteLength);
    this.#queue.push(encoded);
    this.#queuedBytes += encoded.byteLength;
    if (!this.#writing) {
      this.#writing = this.#writeAll();
      // Callers that wait get the error; if none waits, the call's signal ends the handler.
      this.#writing.catch(() => {});
    }
    return this.#queuedBytes <= SINK_QUEUE_BYTES;
  }

  async #writeAll(): Promise<void> {
    for (let message = this.#queue[0]; message; message = this.#queue[0]) {
      await this.#carrier.send(jsonParts(this.#codec, message.pieces));
      this.#queue.shift();
      this.#queuedBytes -= message.byteLength;
    }
    this.#writing = undefined;
  }

  drained(): Promise<void> {
    return this.sent();
  }

  async sent(): Promise<void> {
    await this.#writing;
  }

  flushHeaders(): void {
    this.#carrier.open();
  }
}

export function createGateway(options: GatewayOptions): Gateway {
  const { hooks } = options;
  const routes = new Map<string, Route>();
  for (const { service, handlers } of options.services) {
    for (const [name, method] of Object.entries(service.methods)) {
      for (const path of (method as { readonly routes?: readonly string[] }).routes ?? []) {
        routes.set(path, { method: method as Route["method"], handler: handlers[name] });
      }
    }
  }
  // Twice the message limit: base64 adds a third, and the remainder allows for field names and numbers.
  const bodyBytesMax = options.messageBytesMax * 2;
  const webSockets = new WebSocketAcceptor(bodyBytesMax);

  const asStatus = (error: unknown, call: GatewayCall): StatusError =>
    error instanceof JsonError
      ? new StatusError(Code.InvalidArgument, error.message)
      : endingStatus(error, call.path, options);

  /** Parses a request message and enforces the size limit that gRPC framing would. */
  const parse = (method: Route["method"], text: string, call: GatewayCall): unknown => {
    const message = method.request.create(fromJson(method.request, parseJson(text, options.valuesMax)) as never);
    const { length } = method.request.encode(message as never);
    if (length > options.messageBytesMax) {
      throw new StatusError(Code.ResourceExhausted, tooLargeMessage(length, options.messageBytesMax));
    }
    call.request.hold(length, countFields(text, options.valuesMax));
    call.signal.throwIfAborted();
    call.hasRequest = true;
    hooks.received?.(call, length);
    return message;
  };

  async function nextSlice(call: GatewayCall): Promise<void> {
    await backlog.next(call.peer.address, call.signal);
    call.signal.throwIfAborted();
  }

  /** Yields the request text as it arrives, until the call ends. */
  async function* textOf(carrier: Carrier, call: GatewayCall): AsyncGenerator<string> {
    const pieces = carrier.pieces[Symbol.asyncIterator]();
    let chars = 0;
    try {
      for (;;) {
        const piece = await orAborted(pieces.next(), call.signal);
        if (piece.done) return;
        for (let at = 0; at < piece.value.length; at += CHARS_PER_SLICE) {
          const text = piece.value.substring(at, at + CHARS_PER_SLICE);
          yield text;
          chars += text.length;
          if (chars < CHARS_PER_SLICE) continue;
          chars = 0;
          await nextSlice(call);
        }
      }
    } finally {
      // Not awaited: a body that has stopped arriving would block here.
      pieces.return?.().catch(() => {});
    }
  }

  async function* messages(method: Route["method"], carrier: Carrier, call: GatewayCall): AsyncGenerator<unknown> {
    const splitter = new JsonSplitter();
    let count = 0;
    for await (const piece of textOf(carrier, call)) {
      const bytesBefore = splitter.memoryBytes;
      const texts = splitter.push(piece);
      call.chargeMemory(splitter.memoryBytes - bytesBefore);
      for (const text of texts) {
        // One read may contain thousands of requests.
        if (count++ > 0) await nextSlice(call);
        yield parse(method, text, call);
      }
      if (splitter.pendingBytes > bodyBytesMax) {
        throw new StatusError(Code.ResourceExhausted, tooLargeMessage(splitter.pendingBytes, options.messageBytesMax));
      }
    }
    const rest = splitter.rest();
    // An empty body is an empty message; an incomplete one fails to parse.
    if (rest !== "") yield parse(method, rest, call);
    else if (count === 0 && method.kind !== "bidi") yield parse(method, "{}", call);
  }

  /** Returns the only request of a call, and stops reading, so that further input is discarded. */
  async function readSingleMessage(method: Route["method"], carrier: Carrier, call: GatewayCall): Promise<unknown> {
    for await (const message of messages(method, carrier, call)) return message;
    return undefined;
  }

  async function* requestsOf(method: Route["method"], carrier: Carrier, call: GatewayCall): AsyncGenerator<unknown> {
    if (method.kind === "serverStream") yield await readSingleMessage(method, carrier, call);
    else yield* messages(method, carrier, call);
  }

  async function unary({ method, handler }: Route, call: GatewayCall, carrier: Carrier): Promise<void> {
    let hasStarted = false;
    let answer: EncodedMessage | StreamedMessage;
    try {
      const request = await readSingleMessage(method, carrier, call);
      hooks.started?.(call);
      hasStarted = true;
      hooks.admit?.(call);
      const result: unknown = await (handler as UnaryHandler<MethodDescriptor>)(request as never, call);
      answer =
        result instanceof EncodedMessage || result instanceof StreamedMessage
          ? result
          : new EncodedMessage([method.response.encode(result as never)]);
      hooks.sent?.(call, answer.byteLength);
      hooks.ended?.(call, undefined);
    } catch (error) {
      const status = asStatus(error, call);
      if (hasStarted) hooks.ended?.(call, status);
      return carrier.refuse(status);
    }
    const pieces = answer instanceof StreamedMessage ? partsOf(answer) : answer.pieces;
    return carrier.reply(jsonParts(method.response, pieces), answer.byteLength <= JSON_PART_BYTES);
  }

  async function stream({ method, handler }: Route, call: GatewayCall, carrier: Carrier): Promise<void> {
    const sink = new GatewaySink(method.response, call, carrier, (byteLength) => hooks.sent?.(call, byteLength));
    let hasStarted = false;
    let status: StatusError | undefined;
    try {
      hooks.started?.(call);
      hasStarted = true;
      hooks.admit?.(call);
      const requests = requestsOf(method, carrier, call) as AsyncIterable<never>;
      await (handler as StreamHandler<MethodDescriptor>)(requests, sink, call);
    } catch (error) {
      status = asStatus(error, call);
    }
    if (hasStarted) hooks.ended?.(call, status);
    await sink.sent();
    await carrier.end(status);
  }

  const slots = new Slots(options.concurrentStreamsMax);
  const calls = new Set<GatewayCall>();
  let allEnded: Deferred | undefined;

  async function serve(route: Route, call: GatewayCall, carrier: Carrier): Promise<void> {
    calls.add(call);
    try {
      if (allEnded) return await carrier.refuse(stoppedError());
      await slots.run(call.signal, () => (route.method.kind === "unary" ? unary : stream)(route, call, carrier));
    } catch (error) {
      // An aborted call needs no response: the client has disconnected, or the call was ended early.
      if (!call.signal.aborted) throw error;
      carrier.abort();
    } finally {
      calls.delete(call);
      call.request.handlerEnded();
      call.end(canceledError());
      if (calls.size === 0) allEnded?.resolve();
    }
  }

  const isShort = (call: GatewayCall) => call.kind === "unary" && !options.waitingMethods?.has(call.path);

  const handler = (request: HttpRequest, response: HttpResponse): Promise<void> | void => {
    const { path } = requestTarget(request);
    const route = routes.get(path.replace(/^\/v3beta\//, "/v3/"));
    if (!route) return httpError(response, 404, "Not Found");
    if (isWebSocketRequest(request)) {
      const call = new GatewayCall(route.method, request, webSocketToken(request));
      webSockets.accept(request, response, (socket) => {
        const carrier = new WebSocketCarrier(socket, (reason) => call.end(reason));
        serve(route, call, carrier).catch((error: unknown) => {
          endingStatus(error, call.path, options);
          socket.terminate();
        });
      });
      return;
    }
    if (request.method !== "POST") return httpError(response, 405, "Method Not Allowed");
    const call = new GatewayCall(route.method, request, undefined);
    const onSlowBody = () => {
      if (call.kind === "unary" && !call.hasRequest) request.destroy(new Error("i/o timeout"));
    };
    const timer = options.clock.after(HTTP_BODY_TIMEOUT_MS, onSlowBody, { unref: true });
    response.once("close", () => {
      timer.cancel();
      call.end(canceledError());
    });
    if (response instanceof ServerResponse) {
      if (!isShort(call)) reserveConnection(request.socket, response);
      // As in etcd, EOF from the client ends the call. A unary response that is already being sent is completed.
      whenInputEnds(request.socket, response, () => {
        if (call.kind !== "unary" || !response.headersSent) call.end(canceledError());
      });
    }
    return serve(route, call, new HttpCarrier(request, response, call.signal));
  };

  return {
    handler,
    async stop(graceMs) {
      if (calls.size === 0) return;
      allEnded = deferred();
      const timer = options.clock.after(graceMs, () => allEnded?.resolve());
      for (const call of [...calls]) {
        if (!isShort(call) || !call.hasRequest) call.end(stoppedError());
      }
      await allEnded.promise;
      timer.cancel();
    },
  };
}

/** Estimates the number of fields in a JSON text from its colons and commas. */
function countFields(text: string, fieldsMax: number): number {
  const separators = /[:,]/g;
  let count = 0;
  while (count < fieldsMax && separators.test(text)) count++;
  return count;
}
