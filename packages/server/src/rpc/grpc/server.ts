/** The gRPC server: accepts connections, finds the handler for each request, and stops gracefully. */
import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { Code } from "@etcd-ts/client/wire";
import { InvariantError } from "../../lib/assert.ts";
import { startExchange } from "../exchange.ts";
import type { CallMetadata, PeerInfo } from "../handlers.ts";
import type { HttpHandler } from "../http.ts";
import { ErrorCode, type HeaderBlock, type HeaderList, ServerConnection, type ServerStream } from "../http2/index.ts";
import type { RpcServer, RpcServerOptions } from "../server.ts";
import { GrpcCall, type RequestHead } from "./call.ts";
import { finishWithError } from "./framing.ts";

const TIMEOUT_UNIT_MS: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 1 / 1_000,
  n: 1 / 1_000_000,
};

function headerValue(headers: HeaderList, name: string): string | undefined {
  for (let i = 0; i < headers.length; i += 2) if (headers[i] === name) return headers[i + 1];
  return undefined;
}

class HeaderMetadata implements CallMetadata {
  readonly #headers: HeaderList;
  /** The last lookup, which the next call with the same headers usually repeats. */
  #name: string | undefined;
  #value: string | undefined;

  constructor(headers: HeaderList) {
    this.#headers = headers;
  }

  get(name: string): string | undefined {
    if (name === this.#name) return this.#value;
    this.#name = name;
    this.#value = headerValue(this.#headers, name);
    return this.#value;
  }
}

class GrpcServer implements RpcServer {
  readonly #options: RpcServerOptions;
  readonly #routes = new Map<string, Pick<RequestHead, "method" | "handler">>();
  readonly #serviceNames = new Set<string>();
  readonly #connections = new Set<ServerConnection>();
  #isStopping = false;
  #stopped: PromiseWithResolvers<void> | undefined;

  constructor(options: RpcServerOptions) {
    this.#options = options;
    for (const { service, handlers } of options.services) {
      this.#serviceNames.add(service.typeName);
      for (const [name, method] of Object.entries(service.methods)) {
        const handler = handlers[name];
        if (handler !== undefined) this.#routes.set(method.path, { method, handler });
      }
    }
  }

  accept(socket: Duplex, peer: PeerInfo, http?: HttpHandler): void {
    if (this.#isStopping) {
      socket.destroy();
      return;
    }
    const { clock, limits, keepAlive, logger, onFatal } = this.#options;
    const connection = new ServerConnection(socket, {
      clock,
      concurrentStreamsMax: limits.concurrentStreamsMax,
      keepAlive,
      onRequest: (stream, headers) => {
        const isHttp = http && headers.memo === undefined && !isGrpc(headers.fields) && socket instanceof Socket;
        if (isHttp) startExchange(stream, headers.fields, socket, http, clock);
        else this.#startCall(stream, headers, peer);
      },
      onClose: () => {
        this.#connections.delete(connection);
        if (this.#connections.size === 0) this.#stopped?.resolve();
      },
      onFault: (error) => {
        if (error instanceof InvariantError) onFatal(error);
        else {
          const { stack } = error as Partial<Error>;
          logger.error("closing a connection because of an internal error", { error, stack });
        }
      },
    });
    this.#connections.add(connection);
  }

  #startCall(stream: ServerStream, block: HeaderBlock, peer: PeerInfo): void {
    block.memo ??= this.#parseHead(stream, block.fields);
    if (block.memo === undefined) return;
    const call = new GrpcCall(this.#options, stream, block.memo as RequestHead, peer);
    stream.events = call;
    call.begin();
  }

  /** Parses the request headers. Returns undefined if the request was refused. */
  #parseHead(stream: ServerStream, headers: HeaderList): RequestHead | undefined {
    let method = "";
    let path = "";
    let contentType: string | undefined;
    let timeout: string | undefined;
    let encoding: string | undefined;
    for (let i = 0; i < headers.length; i += 2) {
      const value = headers[i + 1] as string;
      switch (headers[i]) {
        case ":method":
          method = value;
          break;
        case ":path":
          path = value;
          break;
        case "content-type":
          contentType = value;
          break;
        case "grpc-timeout":
          timeout = value;
          break;
        case "grpc-encoding":
          encoding = value;
          break;
        default:
          break;
      }
    }
    if (method !== "POST" || path === "") {
      stream.reset(ErrorCode.ProtocolError);
      return undefined;
    }
    if (contentType === undefined || !/^application\/grpc(?:$|[+;])/.test(contentType)) {
      const text = `invalid gRPC request content-type ${JSON.stringify(contentType ?? "")}`;
      const headers = [":status", "415", "content-type", "application/grpc"];
      finishWithError(stream, Code.InvalidArgument, text, headers);
      return undefined;
    }
    let timeoutMs: number | undefined;
    if (timeout !== undefined) {
      const [, digits, unit] = /^(\d{1,8})([HMSmun])$/.exec(timeout) ?? [];
      if (digits === undefined || unit === undefined) {
        finishWithError(stream, Code.Internal, `malformed grpc-timeout: ${timeout}`);
        return undefined;
      }
      timeoutMs = Number(digits) * (TIMEOUT_UNIT_MS[unit] as number);
    }
    const route = this.#routes.get(path);
    if (!route) {
      finishWithError(stream, Code.Unimplemented, this.#unknownMethodText(path));
      return undefined;
    }
    // Object spread is too slow here: calls with a deadline never repeat their headers, so this runs for each one.
    return { method: route.method, handler: route.handler, metadata: new HeaderMetadata(headers), encoding, timeoutMs };
  }

  #unknownMethodText(path: string): string {
    const cut = path.lastIndexOf("/");
    if (!path.startsWith("/") || cut <= 0) return `malformed method name: ${JSON.stringify(path)}`;
    const service = path.substring(1, cut);
    return this.#serviceNames.has(service)
      ? `unknown method ${path.substring(cut + 1)} for service ${service}`
      : `unknown service ${service}`;
  }

  async stop(graceMs: number): Promise<void> {
    this.#isStopping = true;
    for (const connection of [...this.#connections]) {
      connection.goAway();
      for (const { events } of connection.openStreams())
        if (events instanceof GrpcCall) events.stop(this.#options.waitingMethods);
    }
    if (this.#connections.size === 0) return;
    this.#stopped = Promise.withResolvers<void>();
    const timer = this.#options.clock.after(graceMs, () => this.destroy());
    await this.#stopped.promise;
    timer.cancel();
  }

  destroy(): void {
    this.#isStopping = true;
    for (const connection of [...this.#connections]) connection.destroy();
  }
}

/** Returns whether a request goes to the gRPC server, by the same rule as etcd. */
function isGrpc(fields: HeaderList): boolean {
  return headerValue(fields, "content-type")?.includes("application/grpc") === true;
}

export function createRpcServer(options: RpcServerOptions): RpcServer {
  return new GrpcServer(options);
}
