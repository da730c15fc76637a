/** What the parts of the gateway share. */
import type { Codec } from "@etcd-ts/client/wire";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/log.ts";
import type { CallHooks, MethodDescriptor, ServiceRegistration } from "../../rpc/index.ts";
import type { GatewayCall } from "./call.ts";
import type { Carrier } from "./carrier.ts";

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

export interface Route {
  readonly method: MethodDescriptor & { readonly request: Codec<unknown>; readonly response: Codec<unknown> };
  readonly handler: unknown;
}

/** Returns twice the message limit: base64 adds a third, and the remainder allows for field names and numbers. */
export const bodyBytesMax = ({ messageBytesMax }: GatewayOptions): number => messageBytesMax * 2;

/** One call with its route, and the HTTP request or WebSocket that carries it. */
export interface Exchange extends Route {
  readonly options: GatewayOptions;
  readonly call: GatewayCall;
  readonly carrier: Carrier;
}
