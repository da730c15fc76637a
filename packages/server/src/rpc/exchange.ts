/** Adapts non-gRPC HTTP/2 requests to the handlers that also serve HTTP/1. */
import type { IncomingHttpHeaders, OutgoingHttpHeaders } from "node:http";
import type { Socket } from "node:net";
import { Readable, Writable } from "node:stream";
import { type Clock, dateAt } from "../lib/clock.ts";
import { PIECE_COST_BYTES } from "../lib/scheduling/memory-budget.ts";
import type { HttpHandler, HttpRequest, HttpResponse } from "./http.ts";
import { ErrorCode, type HeaderList, type ServerStream } from "./http2/index.ts";

class ExchangeRequest extends Readable implements HttpRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders = {};
  readonly socket: Socket;
  readonly #stream: ServerStream;
  #unreadBytes = 0;
  #unreadPieces = 0;
  #hasEnded = false;

  constructor(stream: ServerStream, fields: HeaderList, socket: Socket) {
    super();
    this.#stream = stream;
    this.socket = socket;
    const values = new Map<string, string>();
    for (let i = 0; i < fields.length; i += 2) {
      const [name, value] = [fields[i] as string, fields[i + 1] as string];
      const before = values.get(name);
      values.set(name, before === undefined ? value : `${before}${name === "cookie" ? "; " : ", "}${value}`);
    }
    this.method = values.get(":method") ?? "";
    this.url = values.get(":path") ?? "";
    const authority = values.get(":authority");
    if (authority !== undefined) this.headers["host"] = authority;
    for (const [name, value] of values) if (!name.startsWith(":")) this.headers[name] ??= value;
  }

  receive(bytes: Buffer): void {
    if (this.destroyed) {
      this.#stream.giveWindow(bytes.length);
      return;
    }
    if (!this.#stream.hold(bytes.length + PIECE_COST_BYTES)) return;
    this.#unreadPieces++;
    this.#unreadBytes += bytes.length;
    this.push(Buffer.from(bytes));
  }

  endBody(): void {
    if (!this.#hasEnded) this.push(null);
    this.#hasEnded = true;
  }

  /** Replenishes the flow-control window by the number of bytes that the handler has read. */
  override _read(): void {
    const bytes = this.#unreadBytes;
    if (bytes === 0) return;
    this.#unreadBytes = 0;
    this.#stream.hold(-(bytes + this.#unreadPieces * PIECE_COST_BYTES));
    this.#unreadPieces = 0;
    this.#stream.giveWindow(bytes);
  }
}

class ExchangeResponse extends Writable implements HttpResponse {
  statusCode = 200;
  headersSent = false;
  readonly #stream: ServerStream;
  readonly #clock: Clock;
  readonly #hasBody: boolean;
  readonly #headers = new Map<string, string>();
  #drained: (() => void) | undefined;

  constructor(stream: ServerStream, clock: Clock, hasBody: boolean) {
    super();
    this.#stream = stream;
    this.#clock = clock;
    this.#hasBody = hasBody;
  }

  setHeader(name: string, value: string | number | readonly string[]): this {
    this.#headers.set(name.toLowerCase(), String(value));
    return this;
  }

  writeHead(statusCode: number, headers: OutgoingHttpHeaders = {}): this {
    if (this.headersSent) throw new Error("the headers have already been sent");
    this.headersSent = true;
    this.statusCode = statusCode;
    for (const [name, value] of Object.entries(headers)) if (value !== undefined) this.setHeader(name, value);
    if (!this.#headers.has("date")) this.setHeader("date", dateAt(this.#clock.nowMs()).toUTCString());
    // These headers exist in HTTP/1 only (RFC 9113 section 8.2.2).
    for (const name of ["connection", "transfer-encoding", "keep-alive", "upgrade"]) this.#headers.delete(name);
    this.#stream.sendHeaders([":status", String(statusCode), ...[...this.#headers].flat()]);
    return this;
  }

  flushHeaders(): void {
    if (!this.headersSent) this.writeHead(this.statusCode);
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: (error?: Error | null) => void): void {
    this.flushHeaders();
    if (!this.#hasBody || this.#stream.write([chunk])) done();
    else this.#drained = done;
    this.#stream.chargeQueue();
  }

  override _final(done: (error?: Error | null) => void): void {
    this.flushHeaders();
    this.#stream.finish();
    done();
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    if (!this.#stream.isLocalEnded) this.#stream.reset(ErrorCode.InternalError);
    done(error);
  }

  drain(): void {
    const done = this.#drained;
    this.#drained = undefined;
    done?.();
  }
}

export function startExchange(
  stream: ServerStream,
  fields: HeaderList,
  socket: Socket,
  handler: HttpHandler,
  clock: Clock,
): void {
  const request = new ExchangeRequest(stream, fields, socket);
  if (request.method === "" || request.url === "") {
    stream.reset(ErrorCode.ProtocolError);
    return;
  }
  const response = new ExchangeResponse(stream, clock, request.method !== "HEAD");
  // The rest of the request is not needed. Do not reset the stream: curl 7 would then discard the response.
  response.once("finish", () => request.resume());
  // End the body before calling the handler: no events follow if the request is already complete.
  if (stream.isRemoteEnded) request.endBody();
  const handled = Promise.resolve(handler(request, response));
  stream.events = {
    onData: (bytes) => request.receive(bytes),
    onEnd: () => request.endBody(),
    onDrain: () => response.drain(),
    onGone() {
      // Destroy with an error, so that a truncated body never looks complete.
      request.destroy(new Error("aborted"));
      response.destroy();
      stream.chargeUntil(handled);
    },
  };
}
