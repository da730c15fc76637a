/** Service descriptors: the generated `KV`, `Watch`, ... satisfy {@link ServiceInfo}. */
import type { Codec } from "./runtime.ts";

export type MethodKind = "unary" | "serverStream" | "clientStream" | "bidi";

/** Descriptor of one service method. */
export interface MethodInfo<Request = never, Response = never> {
  /** For example `Range`. */
  readonly name: string;
  /** For example `/etcdserverpb.KV/Range`. */
  readonly path: string;
  readonly kind: MethodKind;
  readonly request: MessageCodec<Request>;
  readonly response: MessageCodec<Response>;
  /** Paths of the JSON gateway (POST with the whole message as body); empty if there are none. */
  readonly routes: readonly string[];
}

/** Codec for messages of type `T`. `T = never` means any message type: every codec is assignable to that form. */
export type MessageCodec<T> = [T] extends [never] ? Pick<Codec<never>, "typeName" | "fields"> : Codec<T>;

/** Descriptor of a service; methods are keyed by their names in camelCase. */
export interface ServiceInfo {
  /** For example `etcdserverpb.KV`. */
  readonly typeName: string;
  readonly methods: Readonly<Record<string, MethodInfo>>;
}

export type RequestOf<M> = M extends { readonly request: Codec<infer T> } ? T : never;
export type ResponseOf<M> = M extends { readonly response: Codec<infer T> } ? T : never;
