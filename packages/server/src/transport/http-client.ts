/** Requests to peers with node:http, over plain connections, TLS or Unix sockets. */
import http from "node:http";
import https from "node:https";
import { type ConnectionOptions, TLSSocket } from "node:tls";
import { type MemoryAccount, PIECE_COST_BYTES } from "../lib/memory-budget.ts";
import { isTlsScheme, isUnixScheme, parseEtcdUrl, splitHostPort } from "../lib/listen-url.ts";
import { alertRefusedServer } from "../lib/tls-alert.ts";
import { BODY_BYTES_MAX } from "./limits.ts";

/**
 * Returns the current TLS settings. Called for each request to a peer, because certificates may have changed. Throws if
 * the settings cannot be read.
 */
export type PeerTls = () => ConnectionOptions;

export interface PeerRequest {
  /** Base URL of the peer; its path is replaced. */
  readonly url: string;
  readonly path: string;
  readonly method: "GET" | "POST";
  readonly headers: Readonly<Record<string, string>>;
  /** Source address of new TCP connections. */
  readonly localAddress?: string | undefined;
  /** Time limit for establishing a connection. */
  readonly dialTimeoutMs: number;
  /** Maximum time that the connection may stay idle. */
  readonly idleTimeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /** Pool of reusable connections; without it, each request opens its own. */
  readonly agent?: http.Agent | undefined;
  readonly tls: PeerTls | undefined;
}

export interface PeerResponse {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: Buffer;
}

/**
 * Starts a request; the caller writes the body, if any, and ends it. Errors are emitted as events of the request.
 * Throws if the TLS settings cannot be read.
 */
export function startRequest(request: PeerRequest): http.ClientRequest {
  const { scheme, host, path } = parseEtcdUrl(request.url);
  const isTls = isTlsScheme(scheme);
  const address = splitHostPort(host);
  const target: http.RequestOptions = isUnixScheme(scheme)
    ? { socketPath: host + path, headers: { Host: host, ...request.headers } }
    : {
        hostname: address?.host,
        port: address?.port || (isTls ? 443 : 80),
        localAddress: request.localAddress,
        headers: { ...request.headers },
      };
  const options: https.RequestOptions = {
    ...target,
    ...(isTls ? request.tls?.() : {}),
    path: request.path,
    method: request.method,
    timeout: request.dialTimeoutMs,
    agent: request.agent ?? false,
    ...(request.signal ? { signal: request.signal } : {}),
  };
  const started = isTls ? https.request(options) : http.request(options);
  started.setNoDelay(true);
  started.on("timeout", () => started.destroy(new Error("i/o timeout")));
  started.once("socket", (socket) => {
    if (socket instanceof TLSSocket && socket.connecting) alertRefusedServer(socket);
    const connected = () => socket.setTimeout(request.idleTimeoutMs);
    if (socket.connecting) socket.once(isTls ? "secureConnect" : "connect", connected);
    else connected();
  });
  return started;
}

/** Writes a chunk of the body. Resolves when the operating system has accepted it, so that the buffer can be reused. */
export function writeBody(request: http.ClientRequest, bytes: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    const onClose = () => reject(request.errored ?? new Error("connection closed while writing"));
    request.once("close", onClose);
    request.write(bytes, (error) => {
      request.off("close", onClose);
      if (error) reject(error);
      else resolve();
    });
  });
}

/** Resolves with the response once its headers have arrived. */
export function responseOf(request: http.ClientRequest): Promise<http.IncomingMessage> {
  return new Promise((resolve, reject) => {
    request.once("response", resolve);
    request.on("error", reject);
    request.once("close", () => reject(new Error("connection closed before the response arrived")));
  });
}

/** Reads the whole body; rejects if it exceeds `bytesMax`. Charges the received bytes to `held`. */
export async function readBody(stream: AsyncIterable<Buffer>, bytesMax: number, held?: MemoryAccount): Promise<Buffer> {
  const pieces: Buffer[] = [];
  let size = 0;
  for await (const piece of stream) {
    size += piece.length;
    if (size > bytesMax) throw new Error(`body exceeds ${bytesMax} bytes`);
    held?.charge(piece.length + PIECE_COST_BYTES);
    pieces.push(piece);
  }
  return pieces.length === 1 ? (pieces[0] as Buffer) : Buffer.concat(pieces);
}

/** Performs a request. Rejects if there is no complete response; any status counts as a response. */
export async function request(
  options: PeerRequest & { readonly body?: Uint8Array | undefined },
): Promise<PeerResponse> {
  const { body } = options;
  const headers = body ? { ...options.headers, "Content-Length": String(body.length) } : options.headers;
  for (let attempt = 0; ; attempt++) {
    const started = startRequest({ ...options, headers });
    started.end(body);
    try {
      const response = await responseOf(started);
      return {
        status: response.statusCode ?? 0,
        headers: response.headers,
        body: await readBody(response, BODY_BYTES_MAX),
      };
    } catch (error) {
      // The peer closes idle connections, possibly just when one is reused.
      const isStale = started.reusedSocket && (error as NodeJS.ErrnoException).code === "ECONNRESET";
      if (!isStale || attempt > 0 || options.signal?.aborted) throw error;
    } finally {
      if (!started.destroyed && !started.reusedSocket && options.agent === undefined) started.destroy();
    }
  }
}
