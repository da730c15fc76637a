/** Types and helpers shared by the handlers in this folder. */
import type { Config } from "../../config/index.ts";
import type { EtcdServer, RequestContext } from "../../etcdserver/index.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/log.ts";
import type { Random } from "../../lib/random.ts";
import type { CallContext } from "../../rpc/index.ts";

export interface ApiDeps {
  readonly server: EtcdServer;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly config: Config;
}

/** Request context for etcdserver. All properties are evaluated lazily, as most requests need none of them. */
class CallerContext implements RequestContext {
  readonly #call: CallContext;

  constructor(call: CallContext) {
    this.#call = call;
  }

  get signal(): AbortSignal {
    return this.#call.signal;
  }

  whenOver(callback: () => void): void {
    this.#call.whenOver(callback);
  }

  get remoteHost(): string {
    return this.#call.peer.address.replace(/:\d+$/, "");
  }

  get client(): string {
    return this.#call.peer.address;
  }

  get source(): CallContext {
    return this.#call;
  }

  get token(): string | undefined {
    return this.#call.metadata.get("token") ?? this.#call.metadata.get("authorization");
  }

  get certCommonName(): string | undefined {
    return this.#call.peer.commonName;
  }

  get isFromGateway(): boolean {
    return this.#call.metadata.get("grpcgateway-accept") !== undefined;
  }
}

export function callerOf(call: CallContext): RequestContext {
  return new CallerContext(call);
}
