/** Call context and metadata of calls through the JSON gateway. */
import type { TLSSocket } from "node:tls";
import { Code } from "@etcd-ts/client/wire";
import { type MemoryAccount, requestMemory } from "../../lib/memory-budget.ts";
import {
  type CallContext,
  type CallMetadata,
  HeldRequest,
  type HttpRequest,
  type MethodDescriptor,
  type MethodKind,
  type PeerInfo,
  remoteAddressOf,
  StatusError,
} from "../../rpc/index.ts";

const METADATA_HEADER = "grpc-metadata-";
/**
 * Prefix of HTTP's own headers in the call metadata. `grpcgateway-accept` identifies a call as coming from the gateway.
 */
const GATEWAY_PREFIX = "grpcgateway-";
const FORWARDED: ReadonlySet<string> = new Set([
  "accept",
  "accept-charset",
  "accept-language",
  "accept-ranges",
  "authorization",
  "cache-control",
  "content-type",
  "cookie",
  "date",
  "expect",
  "from",
  "host",
  "if-match",
  "if-modified-since",
  "if-none-match",
  "if-schedule-tag-match",
  "if-unmodified-since",
  "max-forwards",
  "origin",
  "pragma",
  "referer",
  "user-agent",
  "via",
  "warning",
]);

class HeaderMetadata implements CallMetadata {
  readonly #values = new Map<string, string>();

  constructor({ headers }: HttpRequest, token: string | undefined) {
    for (const [name, value] of Object.entries(headers)) {
      const text = Array.isArray(value) ? value.join(", ") : (value ?? "");
      if (name.startsWith(METADATA_HEADER)) this.#values.set(name.substring(METADATA_HEADER.length), text);
      else if (FORWARDED.has(name)) this.#values.set(GATEWAY_PREFIX + name, text);
    }
    const authorization = token ?? headers.authorization;
    // etcd accepts the `Bearer` scheme from 3.7 on.
    if (authorization !== undefined) this.#values.set("authorization", authorization.replace(/^Bearer +/, ""));
    // Always set this key: the API must not take the certificate of a gateway connection for the caller's identity.
    if (!this.#values.has("grpcgateway-accept")) this.#values.set("grpcgateway-accept", "*/*");
  }

  get(name: string): string | undefined {
    return this.#values.get(name);
  }
}

export class GatewayCall implements CallContext {
  readonly path: string;
  readonly kind: MethodKind;
  readonly metadata: CallMetadata;
  readonly peer: PeerInfo;
  readonly deadlineMs: number | undefined = undefined;
  /** The request was received completely, so a unary call must be answered. */
  hasRequest = false;
  readonly request = new HeldRequest(this);
  readonly #abort = new AbortController();
  #memory: MemoryAccount | undefined;

  /** `token` overrides the authentication header of the request. */
  constructor(method: MethodDescriptor, request: HttpRequest, token: string | undefined) {
    this.path = method.path;
    this.kind = method.kind;
    this.metadata = new HeaderMetadata(request, token);
    this.peer = {
      address: remoteAddressOf(request.socket),
      isTls: (request.socket as Partial<TLSSocket>).encrypted === true,
      commonName: undefined,
    };
  }

  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  chargeMemory(bytes: number): void {
    if (this.signal.aborted) return;
    this.#memory ??= requestMemory.open(() =>
      this.end(new StatusError(Code.ResourceExhausted, "etcdserver: too many requests")),
    );
    this.#memory.charge(bytes);
  }

  whenOver(callback: () => void): void {
    if (this.signal.aborted) callback();
    else this.signal.addEventListener("abort", callback, { once: true });
  }

  end(reason: StatusError): void {
    this.#memory?.close();
    this.request.callEnded();
    if (!this.#abort.signal.aborted) this.#abort.abort(reason);
  }
}
