/** HTTP request and response types for handlers, independent of the HTTP version. */
import type { IncomingMessage, OutgoingHttpHeaders } from "node:http";
import type { Readable, Writable } from "node:stream";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/log.ts";
import { limitReadTime } from "../lib/wait.ts";
import { HTTP_BODY_TIMEOUT_MS } from "./limits.ts";

/** Subset of node:http's IncomingMessage that handlers may use. */
export type HttpRequest = Readable & Pick<IncomingMessage, "method" | "url" | "headers" | "socket">;

/** Subset of node:http's ServerResponse that handlers may use. */
export interface HttpResponse extends Writable {
  statusCode: number;
  readonly headersSent: boolean;
  setHeader(name: string, value: string | number | readonly string[]): unknown;
  writeHead(statusCode: number, headers?: OutgoingHttpHeaders): unknown;
  flushHeaders(): void;
}

/** Answers one request. If it throws or rejects, only that request fails. */
export type HttpHandler = (request: HttpRequest, response: HttpResponse) => unknown;

/** Percent-decoded path and query of a request target. */
export interface RequestTarget {
  readonly path: string;
  readonly query: URLSearchParams;
}

/** Splits any request target, even an absolute one. `new URL()` would throw for `//` or `http://host:99999/`. */
export function requestTarget(request: Pick<HttpRequest, "url">): RequestTarget {
  const target = (request.url ?? "").replace(/^[a-z][a-z0-9+.-]*:\/\/[^/?]*/i, "");
  const mark = target.indexOf("?");
  let path = mark === -1 ? target : target.substring(0, mark);
  try {
    path = decodeURIComponent(path);
  } catch {
    // Not valid UTF-8, so it matches no served path.
  }
  return { path: path === "" ? "/" : path, query: new URLSearchParams(mark === -1 ? "" : target.substring(mark)) };
}

/**
 * Wraps `handler` so that a failure is logged once and answered with status 500, or aborts the response if its headers
 * have been sent. Disconnects a client that keeps sending its body after the response.
 */
export function containFailures<Request extends HttpRequest, Response extends HttpResponse>(
  handler: (request: Request, response: Response) => unknown,
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): (request: Request, response: Response) => Promise<void> {
  return async (request, response) => {
    // Without a listener, a disconnecting client would raise an uncaught error.
    request.on("error", () => {});
    response.on("error", () => {});
    response.once("finish", () => limitReadTime(request, HTTP_BODY_TIMEOUT_MS, clock));
    try {
      await handler(request, response);
    } catch (error) {
      logger.warn("failed to serve an HTTP request", { method: request.method, path: request.url, error });
      if (response.headersSent) {
        response.destroy();
        return;
      }
      const text = "Internal Server Error\n";
      response.writeHead(500, { "Content-Type": "text/plain; charset=utf-8", "Content-Length": String(text.length) });
      response.end(text);
    }
  };
}
