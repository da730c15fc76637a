/** Call context and metadata of calls through the JSON gateway. */
import type { TLSSocket } from "node:tls";
import { Code } from "@etcd-ts/client/wire";
import { type MemoryAccount, requestMemory } from "../../lib/scheduling/memory-budget.ts";
import {
  type CallContext,
  type CallMetadata,
  commonNameOn,
  HeldRequest,
  type HttpRequest,
  type MethodDescriptor,
  type MethodKind,
  type PeerInfo,
  remoteAddressOf,
  StatusError,
} from "../../rpc/index.ts";

const METADATA_HEADER = "grpc-metadata-";

/** Returns the metadata that a gRPC client would send: the `Grpc-Metadata-*` headers and the token. */
function metadataOf({ headers }: HttpRequest, token: string | undefined): CallMetadata {
  const metadata = new Map<string, string>();
  for (const [name, value = ""] of Object.entries(headers)) {
    if (!name.startsWith(METADATA_HEADER)) continue;
    metadata.set(name.substring(METADATA_HEADER.length), Array.isArray(value) ? value.join(", ") : value);
  }
  const authorization = token ?? headers.authorization;
  // etcd accepts the `Bearer` scheme from 3.7 on.
  if (authorization !== undefined) metadata.set("authorization", authorization.replace(/^Bearer +/, ""));
  // Marks a gateway call, for which the API must not use the connection's certificate as the caller's identity.
  metadata.set("grpcgateway-accept", headers.accept ?? "*/*");
  return metadata;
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
    this.metadata = metadataOf(request, token);
    this.peer = {
      address: remoteAddressOf(request.socket),
      isTls: (request.socket as Partial<TLSSocket>).encrypted === true,
      commonName: undefined,
      gatewayCommonName: commonNameOn(request.socket),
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
