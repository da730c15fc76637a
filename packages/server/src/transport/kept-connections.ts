/**
 * Connections that stay open for frequent small requests to peers, such as forwarded lease renewals.
 *
 * The agent of node:http does not fit. It opens a connection for each request that finds none free, so a burst starts
 * all its TLS handshakes at once and waits for them. Its client also costs more than the rest of a renewal.
 */
import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";
import { systemClock, type Timer, TIMER_MS_MAX } from "../lib/clock.ts";
import { parseEtcdUrl } from "../lib/net/listen-url.ts";
import { connectToPeer, type PeerResponse } from "./http-client.ts";
import {
  CONCURRENT_DIALS_MAX,
  IDLE_CONNECTION_MS,
  KEPT_CONNECTIONS_MAX,
  OVERDUE_DIALS_MAX,
  OVERDUE_UTILIZATION_MAX,
  OVERDUE_WAIT_MS,
  overdueConnectionsMax,
} from "./limits.ts";
import { ResponseParser } from "./response-parser.ts";
import type { TransportDeps } from "./types.ts";

export interface ConnectionOptions extends Pick<TransportDeps, "tls" | "localAddress"> {
  /** Time limit for getting a connection, and then for each wait for data. */
  readonly timeoutMs: number;
  /** Connections for one path while requests are overdue. Default: a share of the limit of open files. */
  readonly connectionsMax?: number;
}

export interface FrequentRequest {
  readonly path: string;
  readonly method: "GET" | "POST";
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  /** Ends the request, and closes its connection if it has been sent. */
  readonly signal?: AbortSignal | undefined;
  /** Called after a wait for a connection; if it returns true, the request fails without being sent. */
  readonly isAbandoned?: (() => boolean) | undefined;
}

interface Exchange {
  readonly request: FrequentRequest;
  readonly parser: ResponseParser;
  readonly settle: (outcome: PeerResponse | Error) => void;
  connection: Connection | undefined;
  waitTimer: Timer | undefined;
  isRepeated: boolean;
}

interface Connection {
  readonly socket: Socket;
  exchange: Exchange | undefined;
}

/** The connections for one path of one URL. A waiting request takes the first that becomes free or is established. */
class Lane {
  readonly #url: string;
  readonly #host: string;
  readonly #options: ConnectionOptions;
  readonly #onEmpty: () => void;
  readonly #open = new Set<Connection>();
  /** The most recently used one is last and is taken first, so that surplus ones time out. */
  #idle: Connection[] = [];
  /** In the order of arrival. The callers bound their number. */
  readonly #waiting = new Set<Exchange>();
  readonly #overdue = new Set<Exchange>();
  #connectionsMax: number | undefined;
  /** Doubles with each round of prompt handshakes, and falls back before they time out on an overloaded peer. */
  #overdueDialsMax = CONCURRENT_DIALS_MAX;
  readonly #dials = new Set<AbortController>();

  constructor(url: string, options: ConnectionOptions, onEmpty: () => void) {
    this.#url = url;
    this.#host = parseEtcdUrl(url).host;
    this.#options = options;
    this.#onEmpty = onEmpty;
  }

  request(request: FrequentRequest): Promise<PeerResponse> {
    return new Promise((resolve, reject) => {
      const { signal } = request;
      const onAbort = (): void => {
        if (exchange.connection) this.#close(exchange.connection);
        settle(new Error("context canceled"));
      };
      const settle = (outcome: PeerResponse | Error): void => {
        signal?.removeEventListener("abort", onAbort);
        this.#endWait(exchange);
        if (outcome instanceof Error) reject(outcome);
        else resolve(outcome);
      };
      const exchange: Exchange = {
        request,
        parser: new ResponseParser(),
        settle,
        connection: undefined,
        waitTimer: undefined,
        isRepeated: false,
      };
      signal?.addEventListener("abort", onAbort);

      const idle = this.#idle.pop();
      if (idle) this.#send(idle, exchange);
      else this.#wait(exchange);
    });
  }

  stop(error: Error): void {
    for (const exchange of this.#waiting) exchange.settle(error);
    for (const dial of this.#dials) dial.abort(error);
    for (const connection of this.#open) this.#fail(connection, error);
  }

  #wait(exchange: Exchange): void {
    exchange.connection = undefined;
    this.#timeWait(exchange, systemClock.monotonicMs() + this.#options.timeoutMs);
    this.#waiting.add(exchange);
    this.#resize();
  }

  /** A request is not overdue while this process is what it waits for: further handshakes would only add to that. */
  #timeWait(exchange: Exchange, deadlineMs: number): void {
    const leftMs = Math.max(0, deadlineMs - systemClock.monotonicMs());
    if (leftMs <= OVERDUE_WAIT_MS || this.#overdue.has(exchange)) {
      exchange.waitTimer = systemClock.after(leftMs, () => exchange.settle(new Error("i/o timeout")));
      return;
    }

    const before = performance.eventLoopUtilization();
    exchange.waitTimer = systemClock.after(OVERDUE_WAIT_MS, () => {
      if (performance.eventLoopUtilization(before).utilization < OVERDUE_UTILIZATION_MAX) this.#overdue.add(exchange);
      this.#connectionsMax ??= this.#options.connectionsMax ?? overdueConnectionsMax();
      this.#timeWait(exchange, deadlineMs);
      this.#resize();
    });
  }

  #endWait(exchange: Exchange): void {
    exchange.waitTimer?.cancel();
    this.#waiting.delete(exchange);
    this.#overdue.delete(exchange);
  }

  #resize(): void {
    const wanted = Math.max(
      Math.min(this.#waiting.size, CONCURRENT_DIALS_MAX, KEPT_CONNECTIONS_MAX - this.#open.size),
      Math.min(this.#overdue.size, this.#overdueDialsMax, (this.#connectionsMax ?? 0) - this.#open.size),
    );
    while (this.#dials.size < wanted) void this.#dial();
    if (this.#dials.size + this.#open.size === 0) this.#onEmpty();
  }

  async #dial(): Promise<void> {
    const { tls, localAddress, timeoutMs } = this.#options;
    const dial = new AbortController();
    this.#dials.add(dial);
    const promptUntilMs = systemClock.monotonicMs() + timeoutMs / 4;
    let isPrompt = false;
    try {
      const socket = await connectToPeer({
        url: this.#url,
        tls,
        localAddress,
        dialTimeoutMs: timeoutMs,
        signal: dial.signal,
      });
      isPrompt = systemClock.monotonicMs() < promptUntilMs;
      if (dial.signal.aborted) socket.destroy();
      else this.#adopt(socket);
    } catch (error) {
      const [oldest] = this.#waiting;
      oldest?.settle(error instanceof Error ? error : new Error(String(error)));
    }
    this.#overdueDialsMax = isPrompt ? Math.min(this.#overdueDialsMax + 1, OVERDUE_DIALS_MAX) : CONCURRENT_DIALS_MAX;
    this.#dials.delete(dial);
    this.#resize();
  }

  #adopt(socket: Socket): void {
    const connection: Connection = { socket, exchange: undefined };
    this.#open.add(connection);
    socket.on("data", (bytes: Buffer) => this.#receive(connection, bytes));
    socket.on("timeout", () => this.#fail(connection, new Error("i/o timeout")));
    socket.on("error", (error) => this.#lose(connection, error));
    socket.on("end", () => {
      const response = connection.exchange?.parser.end();
      if (response) this.#complete(connection, response);
      else this.#lose(connection, new Error("EOF"));
    });
    socket.resume();
    this.#release(connection);
  }

  #send(connection: Connection, exchange: Exchange): void {
    const { method, path, headers = {}, body } = exchange.request;
    let head = `${method} ${path} HTTP/1.1\r\nHost: ${this.#host}\r\n`;
    for (const name in headers) head += `${name}: ${headers[name]}\r\n`;
    head += body ? `Content-Length: ${body.length}\r\n\r\n` : "\r\n";
    const bytes = Buffer.allocUnsafe(head.length + (body?.length ?? 0));
    bytes.write(head, "latin1");
    if (body) bytes.set(body, head.length);

    connection.exchange = exchange;
    exchange.connection = connection;
    connection.socket.setTimeout(Math.min(this.#options.timeoutMs, TIMER_MS_MAX)).write(bytes);
  }

  #receive(connection: Connection, bytes: Buffer): void {
    try {
      if (!connection.exchange) throw new Error("response without a request");
      const response = connection.exchange.parser.push(bytes);
      if (response) this.#complete(connection, response);
    } catch (error) {
      this.#fail(connection, error as Error);
    }
  }

  #complete(connection: Connection, response: PeerResponse): void {
    const { exchange } = connection;
    exchange?.settle(response);
    connection.exchange = undefined;
    if (exchange?.parser.isReusable) this.#release(connection);
    else this.#close(connection);
  }

  /** Gives a free connection to the request that has waited longest, or keeps it for the next. */
  #release(connection: Connection): void {
    for (const exchange of this.#waiting) {
      if (exchange.request.isAbandoned?.()) {
        exchange.settle(new Error("context canceled"));
        continue;
      }
      this.#endWait(exchange);
      this.#send(connection, exchange);
      return;
    }
    connection.socket.setTimeout(IDLE_CONNECTION_MS);
    this.#idle.push(connection);
  }

  /** Handles a connection that the peer has closed. It closes idle ones, possibly just when one is reused. */
  #lose(connection: Connection, error: Error): void {
    const { exchange } = connection;
    if (exchange && !exchange.parser.hasBegun && !exchange.isRepeated) {
      exchange.isRepeated = true;
      this.#wait(exchange);
      this.#close(connection);
    } else this.#fail(connection, error);
  }

  #fail(connection: Connection, error: Error): void {
    if (connection.exchange) {
      connection.exchange.settle(error);
      // If a firewall has forgotten this connection, each of the idle ones would cost another request its timeout.
      for (const idle of this.#idle) this.#close(idle);
    }
    this.#close(connection);
  }

  #close(connection: Connection): void {
    if (!this.#open.delete(connection)) return;
    connection.exchange = undefined;
    connection.socket.destroy();
    this.#idle = this.#idle.filter((idle) => idle !== connection);
    this.#resize();
  }
}

/** Each path has its own connections, so that a slow kind of request does not hold up another. */
export class KeptConnections implements Disposable {
  readonly #options: ConnectionOptions;
  readonly #lanes = new Map<string, Lane>();
  #stopError: Error | undefined;

  constructor(options: ConnectionOptions) {
    this.#options = options;
  }

  /** Rejects if there is no complete response. The request must be idempotent, because it may be sent twice. */
  request(url: string, request: FrequentRequest): Promise<PeerResponse> {
    if (this.#stopError) return Promise.reject(this.#stopError);
    if (request.signal?.aborted) return Promise.reject(request.signal.reason);
    const key = url + request.path;
    let lane = this.#lanes.get(key);
    if (!lane) {
      lane = new Lane(url, this.#options, () => this.#lanes.delete(key));
      this.#lanes.set(key, lane);
    }
    return lane.request(request);
  }

  /** Closes all connections, and fails all current and later requests. */
  [Symbol.dispose](): void {
    this.#stopError = new Error("the transport has stopped");
    for (const lane of this.#lanes.values()) lane.stop(this.#stopError);
  }
}
