/** One gRPC channel to an endpoint, and the count of its streams. It connects again by itself until it is retired. */
import type { EventEmitter } from "node:events";
import type { Http2Session } from "node:http2";
import type { Socket } from "node:net";
import type { Client as GrpcClient } from "@grpc/grpc-js";
import { ConnectionError } from "./errors.ts";
import type { MemberHealth, Status } from "./health.ts";
import { allowPingsWhileClosing, onGoaway, sessionOf } from "./http2-session.ts";
import { destroyWhenDead, keepAliveOptions } from "./keep-alive.ts";
import { ASSUMED_STREAMS_MAX, LASTING_STREAMS_SHARE, PROBE_TIMEOUT_MS } from "./limits.ts";
import { CLIENT_WINDOW_BYTES } from "./net/index.ts";
import type { ClientOptions } from "./options.ts";
import { type RouteMemory, routeTo } from "./route.ts";
import type { Turns } from "./turns.ts";
import { cutMarkedWatches } from "./watch-fragments.ts";
import { Code } from "./wire/index.ts";
import { retryPolicy } from "./wire/internal.ts";

export type Grpc = typeof import("@grpc/grpc-js");

/** A lasting call may hold its stream for ever: any streaming call, and the wait for a lock or an election. */
export type CallKind = "short" | "lasting";

/** First reconnect delay. etcd's client starts at 1 s; a member of a local cluster restarts faster than that. */
const RECONNECT_FIRST_MS = 100;
const RECONNECT_MAX_MS = 2_000;
/** The maximum that grpc-js supports; etcd's client does not limit responses. */
const RECEIVE_BYTES_MAX = 2 ** 31 - 1;
/** A method that every server implements. */
const DIAGNOSIS_PATH = "/grpc.health.v1.Health/Check";
/** Without a connection, grpc fails the call at once; this timeout applies if the channel has connected meanwhile. */
const DIAGNOSIS_TIMEOUT_MS = 100;
/** Extracts the reason from grpc's error for a channel without a connection. */
const NO_CONNECTION =
  /^No connection established\. Last error: (?:\w*Error(?: \[\w+\])?: )?(.*?)\.? Resolution note: /s;

/** What the connections to one endpoint share. */
export interface Owner {
  readonly endpoint: string;
  readonly health: MemberHealth;
  readonly turns: Turns;
  readonly memory: RouteMemory;
  onSocket(socket: Socket): void;
  onTooManyPings(refused: ClientOptions): void;
  onClosed(connection: Connection): void;
}

export class Connection {
  readonly endpoint: string;
  readonly health: MemberHealth;
  readonly turns: Turns;
  readonly grpc: GrpcClient;
  /** Whether the peer has ended open calls by a GOAWAY with an error. */
  wasAborted = false;
  readonly #library: Grpc;
  readonly #options: ClientOptions;
  readonly #owner: Owner;
  readonly #calls: Record<CallKind, number> = { short: 0, lasting: 0 };
  readonly #destroySockets: () => void;
  /** A name with several addresses can have one for each, and the streams need not be on the latest. */
  readonly #sockets = new Set<Socket>();
  #socket: Socket | undefined;
  #session: Http2Session | undefined;
  #lastStreamsMax: number | undefined;
  #isRetired = false;
  #wasUsed = true;
  /** The latest request for a sign of life. */
  #asked: { readonly atMs: number; readonly bytesRead: number } | undefined;
  /** New calls avoid the connection for as long as this is its count of bytes. */
  #silentAtBytes: number | undefined;
  #diagnosis: Promise<ConnectionError | undefined> | undefined;

  /** Throws if the certificates or `HTTPS_PROXY` are unusable. */
  constructor(library: Grpc, options: ClientOptions, owner: Owner) {
    this.endpoint = owner.endpoint;
    this.health = owner.health;
    this.turns = owner.turns;
    this.#library = library;
    this.#options = options;
    this.#owner = owner;
    const route = routeTo(library, owner.endpoint, options.tls, (socket) => this.#onSocket(socket), owner.memory);
    this.#destroySockets = route.destroySockets;
    this.grpc = new library.Client(route.target, route.credentials, {
      "grpc.max_receive_message_length": options.receiveBytesMax ?? RECEIVE_BYTES_MAX,
      "grpc.max_send_message_length": -1, // checked earlier, with etcd's error text
      "grpc.initial_reconnect_backoff_ms": RECONNECT_FIRST_MS,
      "grpc.min_reconnect_backoff_ms": RECONNECT_FIRST_MS,
      "grpc.max_reconnect_backoff_ms": RECONNECT_MAX_MS,
      "grpc.enable_retries": 0,
      "grpc-node.flow_control_window": CLIENT_WINDOW_BYTES,
      "grpc.use_local_subchannel_pool": 1,
      ...keepAliveOptions(options),
      ...route.options,
    });
  }

  #onSocket(socket: Socket): void {
    this.#sockets.add(socket.once("close", () => this.#sockets.delete(socket)));
    this.#socket = socket;
    this.#session = undefined;
    this.#asked = undefined;
    this.#silentAtBytes = undefined;
    destroyWhenDead(socket, this.#options, () => this.#hasCalls);
    this.#owner.onSocket(socket);
    // grpc-js opens the session once it has the socket.
    setImmediate(() => this.#findSession());
  }

  #findSession(): Http2Session | undefined {
    if (this.#session || !this.#socket) return this.#session;
    this.#session = sessionOf(this.#socket);
    if (!this.#session) return undefined;

    allowPingsWhileClosing(this.#session);
    cutMarkedWatches(this.#session);
    onGoaway(this.#session, (code, reason) => {
      this.wasAborted ||= code !== 0 && this.#hasCalls;
      const isPingedTooOften = reason === "too_many_pings";
      if (isPingedTooOften) this.#owner.onTooManyPings(this.#options);
      // An idle channel just connects again, paced by its backoff, unless it needs another interval of pings.
      if (this.#hasCalls || isPingedTooOften) this.#isRetired = true;
      this.#closeIfDrained();
    });
    return this.#session;
  }

  get #hasCalls(): boolean {
    return this.#calls.short + this.#calls.lasting > 0;
  }

  /** The latest socket. */
  get socket(): Socket | undefined {
    return this.#socket;
  }

  get bytesRead(): number {
    return this.#socket?.bytesRead ?? 0;
  }

  /** grpc's connectivity state. */
  get state(): number {
    return this.grpc.getChannel().getConnectivityState(false);
  }

  /**
   * Returns whether a further call is sure to get a stream. Short calls may take turns on the streams that the lasting
   * ones leave: a connection for each hundred calls of a burst would exhaust a proxy.
   */
  hasRoom(kind: CallKind): boolean {
    if (this.#isRetired) return false;
    if (this.#silentAtBytes !== undefined && this.#silentAtBytes === this.bytesRead) return false;
    const { lasting } = this.#calls;
    if (lasting === 0) return true;
    const share = kind === "lasting" ? LASTING_STREAMS_SHARE : 1;
    return lasting + 1 <= (this.#streamsMax() ?? ASSUMED_STREAMS_MAX) * share;
  }

  /** The number of streams that the lasting calls leave. */
  get shortCallsMax(): number {
    return Math.max(1, (this.#streamsMax() ?? Number.POSITIVE_INFINITY) - this.#calls.lasting);
  }

  /** Returns the peer's limit; undefined if it cannot be read. */
  #streamsMax(): number | undefined {
    this.#lastStreamsMax = this.#findSession()?.remoteSettings?.maxConcurrentStreams ?? this.#lastStreamsMax;
    return this.#lastStreamsMax;
  }

  /** Counts a call of {@link grpc} until it ends. */
  count(call: EventEmitter, kind: CallKind): void {
    this.#calls[kind]++;
    call.on("status", () => {
      this.#calls[kind]--;
      this.#wasUsed = true;
      this.#closeIfDrained();
    });
  }

  /** Returns whether there has been no call since the previous check. */
  checkIdle(): boolean {
    const isIdle = !this.#wasUsed && !this.#hasCalls;
    this.#wasUsed = false;
    return isIdle;
  }

  /**
   * Returns whether a request for a sign of life has brought no byte for `patienceMs`, and sends one if none is open.
   * A slow member answers it at once, because it needs no disk and no leader. A ping could count as one too many.
   */
  checkSilent(patienceMs: number): boolean {
    const nowMs = performance.now();
    if (this.#asked && nowMs - this.#asked.atMs < patienceMs) return false;
    if (this.#asked?.bytesRead === this.bytesRead) return true;

    this.#asked = { atMs: nowMs, bytesRead: this.bytesRead };
    void this.#ask(DIAGNOSIS_PATH, new Uint8Array(0), PROBE_TIMEOUT_MS);
    return false;
  }

  /** Leaves no room for new calls until the next byte arrives. The open calls go on. */
  avoidWhileSilent(): void {
    this.#silentAtBytes = this.bytesRead;
  }

  /** Sends the probe of the retry policy; never rejects. */
  probe(): Promise<Status> {
    const metadata = new this.#library.Metadata();
    metadata.set("hasleader", "true");
    return this.#ask(retryPolicy.probe.path, retryPolicy.probe.encode(), PROBE_TIMEOUT_MS, metadata);
  }

  /** Finds out why there is no connection; grpc reports that only to a call. Concurrent callers share one. */
  diagnose(): Promise<ConnectionError | undefined> {
    this.#diagnosis ??= this.#ask(DIAGNOSIS_PATH, new Uint8Array(0), DIAGNOSIS_TIMEOUT_MS).then(({ code, details }) => {
      this.#diagnosis = undefined;
      if (code !== Code.Unavailable) return undefined;
      const reason = details.startsWith("Name resolution failed") ? details : NO_CONNECTION.exec(details)?.[1];
      return reason === undefined ? undefined : new ConnectionError(this.endpoint, reason);
    });
    return this.#diagnosis;
  }

  #ask(path: string, body: Uint8Array, timeoutMs: number, metadata = new this.#library.Metadata()): Promise<Status> {
    return new Promise((resolve) => {
      const options = { deadline: Date.now() + timeoutMs };
      const serialize = (bytes: Uint8Array): Buffer => Buffer.from(bytes);
      const ignore = (): boolean => true;
      const onEnd = (error: Status | null): void => resolve(error ?? { code: Code.Ok, details: "" });
      this.count(this.grpc.makeUnaryRequest(path, serialize, ignore, body, metadata, options, onEnd), "short");
    });
  }

  #closeIfDrained(): void {
    if (this.#isRetired && !this.#hasCalls) this.close();
  }

  /** Open streams keep their socket until they end. */
  close(): void {
    this.#isRetired = true;
    this.grpc.close();
    // grpc-js leaves an attempt to connect running, and a silent peer would then keep the process from exiting.
    if ([...this.#sockets].every(({ destroyed }) => destroyed)) this.#destroySockets();
    this.#owner.onClosed(this);
  }
}
