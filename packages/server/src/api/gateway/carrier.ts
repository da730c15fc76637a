/** Transports between the gateway and its clients: plain HTTP here, WebSockets in `websocket.ts`. */
import { STATUS_CODES } from "node:http";
import { finished } from "node:stream/promises";
import { Code } from "@etcd-ts/client/wire";
import { orAborted, yieldToEventLoop } from "../../lib/wait.ts";
import type { HttpRequest, HttpResponse, StatusError } from "../../rpc/index.ts";
import { answer } from "../http/responses.ts";
import { JSON_PART_BYTES } from "./json-stream.ts";

export interface Carrier {
  /** The request text, in pieces. */
  readonly pieces: AsyncIterable<string>;
  /** Sends the response of a unary call and ends it. If `isSmall`, the parts may be joined and sent at once. */
  reply(parts: AsyncIterable<string>, isSmall: boolean): Promise<void>;
  /** Ends a unary call with an error. */
  refuse(status: StatusError): Promise<void>;
  /** Sends one message of a stream. Resolves when the client is ready for the next one. */
  send(parts: AsyncIterable<string>): Promise<void>;
  /** Sends the response headers, so that the client knows that its stream is open. */
  open(): void;
  /** Ends a stream; `error` is undefined on success. */
  end(error: StatusError | undefined): Promise<void>;
  /** Breaks off a response that cannot be completed. */
  abort(): void;
}

const HTTP_STATUS: Readonly<Record<number, number>> = {
  [Code.Ok]: 200,
  [Code.Canceled]: 408,
  [Code.Unknown]: 500,
  [Code.InvalidArgument]: 400,
  [Code.DeadlineExceeded]: 504,
  [Code.NotFound]: 404,
  [Code.AlreadyExists]: 409,
  [Code.PermissionDenied]: 403,
  [Code.ResourceExhausted]: 429,
  [Code.FailedPrecondition]: 400,
  [Code.Aborted]: 409,
  [Code.OutOfRange]: 400,
  [Code.Unimplemented]: 501,
  [Code.Internal]: 500,
  [Code.Unavailable]: 503,
  [Code.DataLoss]: 500,
  [Code.Unauthenticated]: 401,
};

function httpStatus({ code }: StatusError): number {
  return HTTP_STATUS[code] ?? 500;
}

export function unaryErrorJson({ code, message }: StatusError): string {
  const text = JSON.stringify(message);
  return `{"error":${text},"code":${code},"message":${text}}`;
}

export function streamErrorJson(status: StatusError): string {
  const code = httpStatus(status);
  const error = { grpc_code: status.code, http_code: code, message: status.message, http_status: STATUS_CODES[code] };
  return `{"error":${JSON.stringify(error)}}`;
}

export async function joinParts(parts: AsyncIterable<string>): Promise<string> {
  let text = "";
  for await (const part of parts) text += part;
  return text;
}

const JSON_HEADERS = { "Content-Type": "application/json", "Grpc-Metadata-Content-Type": "application/grpc" };

export class HttpCarrier implements Carrier {
  readonly pieces: AsyncIterable<string>;
  readonly #request: HttpRequest;
  readonly #response: HttpResponse;
  /** Aborted when the client has disconnected. */
  readonly #signal: AbortSignal;

  constructor(request: HttpRequest, response: HttpResponse, signal: AbortSignal) {
    this.#request = request;
    this.#response = response;
    this.#signal = signal;
    request.setEncoding("utf8");
    this.pieces = this.#read();
  }

  async *#read(): AsyncGenerator<string> {
    try {
      yield* this.#request.iterator({ destroyOnReturn: false });
    } finally {
      // Discard the rest of the body: a paused connection would not notice when the client disconnects.
      this.#request.resume();
    }
  }

  async reply(parts: AsyncIterable<string>, isSmall: boolean): Promise<void> {
    if (isSmall) answer(this.#response, 200, JSON_HEADERS, await joinParts(parts));
    else {
      this.#response.writeHead(200, JSON_HEADERS);
      await this.#write("", parts, "");
      this.#response.end();
    }
    await this.#finished();
  }

  async refuse(status: StatusError): Promise<void> {
    const headers: Record<string, string> = { "Content-Type": "application/json" };
    if (status.code === Code.Unauthenticated) headers["WWW-Authenticate"] = status.message;
    answer(this.#response, httpStatus(status), headers, unaryErrorJson(status));
    await this.#finished();
  }

  async send(parts: AsyncIterable<string>): Promise<void> {
    if (!this.#response.headersSent) this.#response.writeHead(200, JSON_HEADERS);
    await this.#write('{"result":', parts, "}\n");
  }

  open(): void {
    if (this.#response.headersSent) return;
    this.#response.writeHead(200, JSON_HEADERS);
    this.#response.flushHeaders();
  }

  async end(error: StatusError | undefined): Promise<void> {
    if (!this.#response.headersSent) this.#response.writeHead(error ? httpStatus(error) : 200, JSON_HEADERS);
    this.#response.end(error && `${streamErrorJson(error)}\n`);
    await this.#finished();
  }

  abort(): void {
    this.#response.destroy();
  }

  /** Writes a message below JSON_PART_BYTES as one chunk, because some clients treat each chunk as a message. */
  async #write(head: string, parts: AsyncIterable<string>, tail: string): Promise<void> {
    let text = head;
    for await (const part of parts) {
      text += part;
      if (text.length < JSON_PART_BYTES) continue;
      await this.#writeText(text);
      text = "";
      await yieldToEventLoop();
    }
    await this.#writeText(text + tail);
  }

  async #writeText(text: string): Promise<void> {
    this.#signal.throwIfAborted();
    if (this.#response.write(text)) return;
    const drained = Promise.withResolvers<void>();
    this.#response.once("drain", drained.resolve);
    await orAborted(drained.promise, this.#signal);
  }

  /** Waits until the response is sent. Drains the request, as many clients read only after sending all of it. */
  async #finished(): Promise<void> {
    this.#request.resume();
    await finished(this.#response, { readable: false });
  }
}
