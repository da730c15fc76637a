/**
 * Protobuf messages with their codecs, service descriptors, and their errors. Each message `X` is an interface and a
 * codec of the same name: `X.create(init)`, `X.encode(init)`, `X.decode(bytes)`, `X.fields`, `X.typeName`.
 *
 * ```ts
 * const bytes = PutRequest.encode({ key: Buffer.from("foo"), value: Buffer.from("bar") });
 * const request = PutRequest.decode(bytes); // every field is there: request.lease === 0n
 * ```
 */
export { Code, type ErrorKind, EtcdError } from "./errors.ts";
export * from "./gen/auth.gen.ts";
export * from "./gen/election.gen.ts";
export * from "./gen/health.gen.ts";
export * from "./gen/kv.gen.ts";
export * from "./gen/lock.gen.ts";
export * from "./gen/rpc.gen.ts";
export type { Codec, EnumInfo, FieldInfo, Init } from "./runtime.ts";
export type { MethodInfo, RequestOf, ResponseOf, ServiceInfo } from "./services.ts";
export { WireError } from "./wire-error.ts";
