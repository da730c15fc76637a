/** Calls to the cluster on behalf of the proxy's clients. */
import { type CallOptions, type Client, type Keyspace, type MethodOf, RpcError } from "@etcd-ts/client";
import {
  type CallContext,
  EncodedMessage,
  type ResponseSink,
  type ServiceDescriptor,
  type ServiceRegistration,
  StatusError,
} from "../../rpc/index.ts";

export interface Upstream {
  readonly client: Client;
  /** The keys that the proxy's clients see: all, or those of `--namespace`. */
  readonly keys: Keyspace;
  readonly isNamespaced: boolean;
}

/** Returns the options for an upstream call: it is aborted with the client's call and carries the client's token. */
export function optionsOf({ signal, metadata }: CallContext): CallOptions {
  return { signal, token: tokenOf(metadata), requireLeader: metadata.get("hasleader") === "true" || undefined };
}

export function tokenOf(metadata: CallContext["metadata"]): string | undefined {
  return metadata.get("token") ?? metadata.get("authorization");
}

/** Returns a variant of the method that does not decode its responses. */
function undecoded<Request>({ path, request }: MethodOf<Request, unknown>): MethodOf<Request, EncodedMessage> {
  return { path, request, response: { decode: (bytes) => new EncodedMessage([bytes]) } };
}

export type KeysMethod<Request, Response> = MethodOf<Request, Response> & {
  readonly response: { encode(response: Response): Uint8Array };
};

/** Calls a method of the KV service. Responses are only decoded if their keys must be translated. */
export async function callKeys<Request, Response>(
  { client, keys, isNamespaced }: Upstream,
  method: KeysMethod<Request, Response>,
  request: Request,
  options: CallOptions,
): Promise<EncodedMessage> {
  if (!isNamespaced) return client.call(undecoded(method), request, options);
  return new EncodedMessage([method.response.encode(await keys.call(method, request, options))]);
}

interface AnyMethod extends MethodOf<unknown, unknown> {
  readonly kind: string;
}

/** Creates a service whose unary and server-streaming methods are forwarded to any member. */
export function forwardingService(service: ServiceDescriptor, { client }: Upstream): ServiceRegistration {
  const handlers: Record<string, unknown> = {};
  for (const [name, method] of Object.entries(service.methods as unknown as Readonly<Record<string, AnyMethod>>)) {
    const forwarded = undecoded(method);
    if (method.kind === "unary") {
      handlers[name] = (request: unknown, call: CallContext) => client.call(forwarded, request, optionsOf(call));
    } else if (method.kind === "serverStream") {
      handlers[name] = async (requests: AsyncIterable<unknown>, out: ResponseSink<unknown>, call: CallContext) => {
        for await (const request of requests) {
          for await (const response of client.serverStream(forwarded, request, optionsOf(call))) {
            if (!out.write(response)) await out.drained();
          }
          return;
        }
      };
    }
  }
  return { service, handlers };
}

/** Wraps a service so that its clients receive the status that the member returned. */
export function withMemberStatus({ service, handlers }: ServiceRegistration): ServiceRegistration {
  const wrapped = Object.entries(handlers).map(([name, handler]) => [
    name,
    async (...args: readonly unknown[]) => {
      try {
        return await (handler as (...args: readonly unknown[]) => unknown)(...args);
      } catch (error) {
        throw error instanceof RpcError ? new StatusError(error.code, error.details, { cause: error }) : error;
      }
    },
  ]);
  return { service, handlers: Object.fromEntries(wrapped) };
}
