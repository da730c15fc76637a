/**
 * The connections to one endpoint, which count as one member. There is usually one. Another is opened when the peer
 * has retired it, when it has gone silent, or before it reaches the peer's limit of streams, at which calls would wait
 * without an error.
 */
import type { Socket } from "node:net";
import { type CallKind, Connection, type Grpc, type Owner } from "./connection.ts";
import { MemberHealth } from "./health.ts";
import { pingIntervalMs } from "./keep-alive.ts";
import { IDLE_CONNECTION_MS } from "./limits.ts";
import type { ClientOptions } from "./options.ts";
import { Turns } from "./turns.ts";

interface Listeners {
  readonly onSocket: (socket: Socket) => void;
  readonly onProbe: () => void;
}

export class ConnectionPool {
  readonly health: MemberHealth;
  readonly #grpc: Grpc;
  readonly #owner: Owner;
  #options: ClientOptions;
  /** Oldest first. */
  #connections: readonly Connection[] = [];
  #idleTimer: NodeJS.Timeout | undefined;

  constructor(grpc: Grpc, endpoint: string, options: ClientOptions, { onSocket, onProbe }: Listeners) {
    this.#grpc = grpc;
    this.#options = options;
    this.health = new MemberHealth({
      endpoint,
      bytesRead: () => this.#connections.reduce((sum, { bytesRead }) => sum + bytesRead, 0),
      probe: () => {
        onProbe();
        return this.connectionFor("short").probe();
      },
    });
    this.#owner = {
      endpoint,
      health: this.health,
      turns: new Turns(),
      memory: { addresses: [] },
      onSocket,
      onTooManyPings: (refused) => this.#pingLessOftenThan(refused),
      onClosed: (closed) => {
        this.#connections = this.#connections.filter((connection) => connection !== closed);
      },
    };
  }

  /** Returns a connection with room for a call; a connected one if possible. Throws as the constructor of one does. */
  connectionFor(kind: CallKind): Connection {
    const { READY } = this.#grpc.connectivityState;
    return (
      this.#connections.find((connection) => connection.hasRoom(kind) && connection.state === READY) ??
      this.#connections.find((connection) => connection.hasRoom(kind)) ??
      this.#open()
    );
  }

  get connected(): readonly Connection[] {
    return this.#connections.filter(({ state }) => state === this.#grpc.connectivityState.READY);
  }

  get isConnecting(): boolean {
    const { IDLE, CONNECTING } = this.#grpc.connectivityState;
    return this.#connections.some(({ state }) => state === IDLE || state === CONNECTING);
  }

  #open(): Connection {
    const connection = new Connection(this.#grpc, this.#options, this.#owner);
    this.#connections = [...this.#connections, connection];
    if (this.#connections.length > 1)
      this.#idleTimer ??= setInterval(() => this.#closeIdle(), IDLE_CONNECTION_MS).unref();
    return connection;
  }

  #closeIdle(): void {
    for (const connection of this.#connections.toReversed()) {
      const isSpare = this.#connections.some((other) => other !== connection && other.hasRoom("short"));
      if (connection.checkIdle() && isSpare) connection.close();
    }
    if (this.#connections.length > 1) return;
    clearInterval(this.#idleTimer);
    this.#idleTimer = undefined;
  }

  /** Doubles the interval for new connections, as gRPC's proposal A8 demands; only once if several were refused. */
  #pingLessOftenThan(refused: ClientOptions): void {
    const keepAliveTimeMs = Math.max(pingIntervalMs(this.#options), 2 * pingIntervalMs(refused));
    this.#options = { ...this.#options, keepAliveTimeMs };
  }

  close(): void {
    clearInterval(this.#idleTimer);
    for (const connection of this.#connections) connection.close();
  }
}
