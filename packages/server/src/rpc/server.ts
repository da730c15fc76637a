/** Interface between the listener and a gRPC transport, and the limits that every transport enforces. */
import type { Duplex } from "node:stream";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/log.ts";
import type { CallHooks, PeerInfo, ServiceRegistration } from "./handlers.ts";
import type { HttpHandler } from "./http.ts";
import type { KeepAliveOptions } from "./http2/index.ts";

export interface RpcLimits {
  /** Largest request message in bytes; a larger one ends the call with ResourceExhausted. */
  readonly requestBytesMax: number;
  /**
   * Maximum number of messages, strings and byte strings per request; each decodes in about 1 µs. Default: unlimited.
   */
  readonly requestFieldsMax?: number;
  /** Maximum number of concurrent streams per connection; announced in SETTINGS. */
  readonly concurrentStreamsMax: number;
}

export interface RpcServerOptions {
  readonly services: readonly ServiceRegistration[];
  readonly limits: RpcLimits;
  readonly keepAlive: KeepAliveOptions;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly hooks?: CallHooks;
  /**
   * Paths of unary methods that may wait for other clients forever; {@link RpcServer.stop} treats them like streams.
   */
  readonly waitingMethods?: ReadonlySet<string>;
  /** Called for a broken invariant inside a handler; should end the process. */
  readonly onFatal: (error: unknown) => void;
}

export interface RpcServer {
  /**
   * Takes over an HTTP/2 connection; bytes already read have been put back with `unshift`. Requests that are not gRPC
   * go to `http`, if given.
   */
  accept(socket: Duplex, peer: PeerInfo, http?: HttpHandler): void;
  /**
   * Stops gracefully: sends GOAWAY and accepts no new calls. Streams end immediately with Unavailable, so that their
   * clients reconnect elsewhere; unary calls whose request has arrived are still answered. Resolves when all calls have
   * ended, or after `graceMs`, when the remaining ones are aborted.
   */
  stop(graceMs: number): Promise<void>;
  /** Aborts all calls and closes all connections. */
  destroy(): void;
}
