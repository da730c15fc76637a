/**
 * The client's connections: one gRPC channel per endpoint, created on first use. Calls are distributed round robin over
 * the connected endpoints whose members are well (see `health.ts`), or else over the least bad ones. If none is
 * connected, a call waits until one connects or its deadline passes. Unreachable endpoints are skipped without an error,
 * as in etcd's client.
 */
import type { Socket } from "node:net";
import type { Client as GrpcClient, ChannelOptions as GrpcOptions } from "@grpc/grpc-js";
import { ConnectionError, closedError, DEADLINE_TEXT, noEndpointsError, RpcError } from "./errors.ts";
import { HealthMonitor, MemberHealth, type OpenCall, type Status } from "./health.ts";
import { destroyWhenDead, keepAliveOptions } from "./keep-alive.ts";
import { PROBE_TIMEOUT_MS } from "./limits.ts";
import { CLIENT_WINDOW_BYTES } from "./net/index.ts";
import type { ClientOptions } from "./options.ts";
import { orAborted, removeListenerLimit } from "./retry.ts";
import { routeTo } from "./route.ts";
import { Code, retryPolicy } from "./wire/index.ts";

export type Grpc = typeof import("@grpc/grpc-js");
type Channel = ReturnType<GrpcClient["getChannel"]>;

/** First reconnect delay. etcd's client starts at 1 s; a member of a local cluster restarts faster than that. */
const RECONNECT_FIRST_MS = 100;
const RECONNECT_MAX_MS = 2_000;
/** The maximum that grpc-js supports; etcd's client does not limit responses. */
const RECEIVE_BYTES_MAX = 2 ** 31 - 1;
/** A method that every server implements. */
const PROBE_PATH = "/grpc.health.v1.Health/Check";
/** Longest wait for a state change of one channel before all channels are checked again. */
const STATE_WATCH_MS = 1_000;
/** Without a connection, grpc fails the probe at once; this timeout applies if the channel has connected meanwhile. */
const DIAGNOSIS_TIMEOUT_MS = 100;
/** Extracts the reason from grpc's error for a channel without a connection. */
const NO_CONNECTION =
  /^No connection established\. Last error: (?:\w*Error(?: \[\w+\])?: )?(.*?)\.? Resolution note: /s;

export interface Connection {
  readonly endpoint: string;
  readonly grpc: GrpcClient;
  readonly health: MemberHealth;
  /** The calls and streams in progress. */
  readonly running: Set<unknown>;
}

export class Channels {
  readonly #grpc: Grpc;
  readonly #options: ClientOptions;
  readonly #connections = new Map<string, Connection>();
  readonly #monitor = new HealthMonitor(() => this.#members());
  readonly #sockets = new Set<Socket>();
  #endpoints: readonly string[];
  #next = 0;
  #isClosed = false;
  /** Whether any endpoint has been connected so far. */
  hasConnected = false;
  /** How often the client has connected again after it had lost all connections. */
  outages = 0;

  constructor(grpc: Grpc, options: ClientOptions) {
    this.#grpc = grpc;
    this.#options = options;
    this.#endpoints = [...options.endpoints];
  }

  get endpoints(): readonly string[] {
    return this.#endpoints;
  }

  /** Replaces the endpoints that new calls choose from, and closes the channels to all others. */
  setEndpoints(endpoints: readonly string[]): void {
    this.#endpoints = [...endpoints];
    for (const [endpoint, connection] of this.#connections) {
      if (endpoints.includes(endpoint)) continue;
      connection.grpc.close();
      this.#connections.delete(endpoint);
    }
    this.#monitor.start();
  }

  /** Returns the members of all endpoints. One with unusable certificates is left to the call that picks it. */
  #members(): MemberHealth[] {
    return (this.#isClosed ? [] : [...new Set(this.#endpoints)]).flatMap((endpoint) => {
      try {
        return this.#connection(endpoint).health;
      } catch {
        return [];
      }
    });
  }

  /** Abandons the call if its member turns out to be of no use. The caller removes it from `health.calls` at its end. */
  guard({ health }: Connection, call: OpenCall): void {
    health.calls.add(call);
    if (this.#endpoints.length > 1) this.#monitor.start();
  }

  /** Whether a member may still turn out to be well, because it is connecting. */
  get isConnecting(): boolean {
    const { IDLE, CONNECTING } = this.#grpc.connectivityState;
    return [...this.#connections.values()].some(({ grpc, health }) => {
      const state = grpc.getChannel().getConnectivityState(false);
      return health.rank === 0 && (state === IDLE || state === CONNECTING);
    });
  }

  #connection(endpoint: string): Connection {
    const cached = this.#connections.get(endpoint);
    if (cached) return cached;
    let socket: Socket | undefined;
    const route = routeTo(this.#grpc, endpoint, this.#options.tls, (connected) => {
      socket = connected;
      destroyWhenDead(connected, this.#options, () => connection.running.size > 0 || health.isProbing);
      for (const known of this.#sockets) if (known.destroyed) this.#sockets.delete(known);
      if (this.#sockets.size === 0 && this.hasConnected) this.outages++;
      this.#sockets.add(connected);
    });
    const options: GrpcOptions = {
      "grpc.max_receive_message_length": this.#options.receiveBytesMax ?? RECEIVE_BYTES_MAX,
      "grpc.max_send_message_length": -1, // checked earlier, with etcd's error text
      "grpc.initial_reconnect_backoff_ms": RECONNECT_FIRST_MS,
      "grpc.min_reconnect_backoff_ms": RECONNECT_FIRST_MS,
      "grpc.max_reconnect_backoff_ms": RECONNECT_MAX_MS,
      "grpc.enable_retries": 0,
      "grpc-node.flow_control_window": CLIENT_WINDOW_BYTES,
      "grpc.use_local_subchannel_pool": 1,
      ...keepAliveOptions(this.#options),
      ...route.options,
    };
    const grpc = new this.#grpc.Client(route.target, route.credentials, options);
    const health = new MemberHealth({
      endpoint,
      bytesRead: () => socket?.bytesRead ?? 0,
      probe: () => this.#probeMember(grpc),
    });
    const connection: Connection = { endpoint, grpc, health, running: new Set() };
    this.#connections.set(endpoint, connection);
    return connection;
  }

  #probeMember(grpc: GrpcClient): Promise<Status> {
    this.#monitor.start();
    return new Promise((resolve) => {
      const { path, encode } = retryPolicy.probe;
      const metadata = new this.#grpc.Metadata();
      metadata.set("hasleader", "true");
      const options = { deadline: Date.now() + PROBE_TIMEOUT_MS };
      const ignore = () => null;
      grpc.makeUnaryRequest(
        path,
        (bytes) => Buffer.from(bytes),
        ignore,
        encode(),
        metadata,
        options,
        (error) => {
          resolve(error ?? { code: Code.Ok, details: "" });
        },
      );
    });
  }

  /**
   * Returns the next connected endpoint in round-robin order. Waits for one until `deadlineMs` (as Date.now()) or until
   * the signal is aborted. `only` restricts the choice to one endpoint.
   */
  pick(deadlineMs: number, signal?: AbortSignal, only?: string): Promise<Connection> {
    if (this.hasConnected && only === undefined) return this.#pick(deadlineMs, signal, only);
    const onEnd = this.#options.onConnecting?.(only === undefined ? this.#endpoints : [only]);
    const picked = this.#pick(deadlineMs, signal, only);
    return onEnd ? picked.finally(onEnd) : picked;
  }

  async #pick(deadlineMs: number, signal?: AbortSignal, only?: string): Promise<Connection> {
    const { READY, TRANSIENT_FAILURE } = this.#grpc.connectivityState;
    removeListenerLimit(signal);
    let connectionError: Promise<ConnectionError | undefined> | undefined;
    for (;;) {
      if (this.#isClosed) throw closedError();
      signal?.throwIfAborted();
      const candidates = only !== undefined ? [only] : this.#endpoints;
      if (candidates.length === 0) throw noEndpointsError();
      const states: { channel: Channel; state: number }[] = [];
      let failed: Connection | undefined;
      let best: { connection: Connection; offset: number } | undefined;
      for (let i = 0; i < candidates.length && best?.connection.health.rank !== 0; i++) {
        const connection = this.#connection(candidates[(this.#next + i) % candidates.length] as string);
        const channel = connection.grpc.getChannel();
        const state = channel.getConnectivityState(true);
        if (state === READY) {
          const { health } = connection;
          if (health.rank > 0 && candidates.length > 1) health.probe();
          if (!best || health.rank < best.connection.health.rank) best = { connection, offset: i };
        } else if (state === TRANSIENT_FAILURE) failed = connection;
        states.push({ channel, state });
      }
      if (best) {
        this.hasConnected = true;
        if (only === undefined) this.#next = (this.#next + best.offset + 1) % candidates.length;
        return best.connection;
      }
      if (failed) connectionError = this.#probeError(failed);
      if (Date.now() >= deadlineMs) {
        const cause = await connectionError;
        throw new RpcError(Code.DeadlineExceeded, DEADLINE_TEXT, cause && { cause });
      }
      await orAborted(this.#waitForStateChange(states, Math.min(deadlineMs, Date.now() + STATE_WATCH_MS)), signal);
    }
  }

  /** Finds out why a channel has no connection; grpc reports the reason only to calls without wait-for-ready. */
  #probeError({ endpoint, grpc }: Connection): Promise<ConnectionError | undefined> {
    return new Promise((resolve) => {
      const empty = () => Buffer.alloc(0);
      const options = { deadline: Date.now() + DIAGNOSIS_TIMEOUT_MS };
      grpc.makeUnaryRequest(PROBE_PATH, empty, empty, undefined, new this.#grpc.Metadata(), options, (error) => {
        const text = error?.code === Code.Unavailable ? error.details : "";
        const reason = text.startsWith("Name resolution failed") ? text : NO_CONNECTION.exec(text)?.[1];
        resolve(reason === undefined ? undefined : new ConnectionError(endpoint, reason));
      });
    });
  }

  /** Resolves when a channel changes its state or the deadline passes. */
  #waitForStateChange(states: { channel: Channel; state: number }[], deadlineMs: number): Promise<void> {
    return new Promise((resolve) => {
      for (const { channel, state } of states) {
        try {
          channel.watchConnectivityState(state, deadlineMs, () => resolve());
        } catch {
          resolve(); // closed in the meantime: pick() checks again
        }
      }
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#monitor.stop();
    for (const connection of this.#connections.values()) connection.grpc.close();
    this.#connections.clear();
  }
}
