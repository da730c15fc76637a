/**
 * Interfaces for implementing a gRPC service: a service is a table of plain functions. A handler receives the decoded
 * message, a {@link CallContext} and, if it streams its response, a {@link ResponseSink}. Handlers do not depend on the
 * transport, and the transport does not depend on etcd.
 */
import type { Codec } from "@etcd-ts/client/wire";
import type { Outcome } from "../lib/wait.ts";
import type { StatusError } from "./status.ts";

export type MethodKind = "unary" | "serverStream" | "clientStream" | "bidi";

/** Decoding half of a generated message codec. */
export type MessageDecoder<T = unknown> = Pick<Codec<T>, "typeName" | "decode" | "read">;

/** Encoding half of a generated message codec. */
export interface MessageEncoder<I = never> {
  readonly typeName: string;
  encode(init: I): Uint8Array;
}

export interface MethodDescriptor {
  /** `/package.Service/Method` */
  readonly path: string;
  readonly kind: MethodKind;
  readonly request: MessageDecoder;
  readonly response: MessageEncoder;
}

export interface ServiceDescriptor {
  /** `package.Service` */
  readonly typeName: string;
  readonly methods: Readonly<Record<string, MethodDescriptor>>;
}

export type RequestOf<M extends MethodDescriptor> = M["request"] extends { decode(bytes: Uint8Array): infer R }
  ? R
  : never;
export type ResponseOf<M extends MethodDescriptor> = M["response"] extends { encode(init: infer I): Uint8Array }
  ? I
  : never;

/** Response that is already encoded, as pieces to be sent in order. The pieces must not be modified afterwards. */
export class EncodedMessage {
  readonly pieces: readonly Uint8Array[];
  readonly byteLength: number;
  /** Number of items in the response, for the log; undefined if not counted. */
  readonly items: number | undefined;

  constructor(pieces: readonly Uint8Array[], items?: number) {
    this.pieces = pieces;
    this.items = items;
    let byteLength = 0;
    for (const piece of pieces) byteLength += piece.length;
    this.byteLength = byteLength;
  }
}

/** Response whose pieces are shared with other streams, and therefore do not count as memory of this stream. */
export class SharedMessage extends EncodedMessage {}

/**
 * Large response that is sent in parts, as fast as the caller reads. Its length is known in advance. Parts may be
 * encoded on demand; if that fails, the call can only be aborted.
 */
export class StreamedMessage {
  readonly byteLength: number;
  /** See {@link EncodedMessage.items}. */
  readonly items: number | undefined;
  readonly pieces: () => Iterable<readonly Uint8Array[]>;
  /** The parts exist already, and are not encoded on demand. */
  readonly isHeld: boolean;
  /** The call has changed data, so its client must not repeat it if the response is aborted. */
  readonly hasWritten: boolean;
  /** Awaited after each part. */
  readonly nextTurn: (() => Promise<void> | undefined) | undefined;

  /** `pieces` yields `byteLength` bytes in total. */
  constructor(
    byteLength: number,
    pieces: () => Iterable<readonly Uint8Array[]>,
    options: {
      readonly items?: number | undefined;
      readonly isHeld?: boolean;
      readonly hasWritten?: boolean;
      readonly nextTurn?: () => Promise<void> | undefined;
    } = {},
  ) {
    this.byteLength = byteLength;
    this.pieces = pieces;
    this.items = options.items;
    this.isHeld = options.isHeld ?? false;
    this.hasWritten = options.hasWritten ?? false;
    this.nextTurn = options.nextTurn;
  }

  /** Returns the whole response at once, for transports that cannot send it in parts. */
  whole(): EncodedMessage {
    return new EncodedMessage([...this.pieces()].flat());
  }
}

/** Remote end of a connection. */
export interface PeerInfo {
  /** `127.0.0.1:51234`, or `@` for a unix socket, as in Go. */
  readonly address: string;
  readonly isTls: boolean;
  /** Subject CN of the verified client certificate; undefined if the client presented none. */
  readonly commonName: string | undefined;
  /** The same for a client of the JSON gateway, where it grants no rights. */
  readonly gatewayCommonName?: string | undefined;
}

export interface CallMetadata {
  /** First value of a header, or undefined. `name` is lower-case. */
  get(name: string): string | undefined;
}

export interface CallContext {
  readonly path: string;
  readonly kind: MethodKind;
  readonly metadata: CallMetadata;
  readonly peer: PeerInfo;
  /**
   * Aborted when the caller cancels, the connection or the server closes, or the deadline passes. The reason is a
   * {@link StatusError}. Created on first access, so handlers that return immediately should not touch it.
   */
  readonly signal: AbortSignal;
  /** Runs `callback` when the call ends, or at once if it has ended. Much cheaper than {@link signal}. */
  whenOver(callback: () => void): void;
  /** Counts memory towards the limit for all connections until the response is sent; a negative value releases it. */
  chargeMemory?(bytes: number): void;
  /** Deadline on the server's monotonic clock, in ms; undefined if the caller set none. */
  readonly deadlineMs: number | undefined;
}

/** Output of a streaming handler. */
export interface ResponseSink<T> {
  /**
   * Queues one message. Returns false if the caller does not keep up; wait for {@link drained} before the next write.
   * Throws the call's {@link StatusError} if the call has ended.
   */
  write(message: T | EncodedMessage): boolean;
  /** Resolves when more messages can be queued; rejects with the call's status error if the call has ended. */
  drained(): Promise<void>;
  /**
   * Resolves when everything written has been sent and the pieces may be modified again. Rejects like {@link drained}.
   * If a transport lacks this method, its `write` copies messages that consist of several pieces.
   */
  sent?(): Promise<void>;
  /** Sends the response headers now, without waiting for the first message. */
  flushHeaders(): void;
}

export type UnaryAnswer<M extends MethodDescriptor> = ResponseOf<M> | EncodedMessage | StreamedMessage;

export type UnaryHandler<M extends MethodDescriptor> = (
  request: RequestOf<M>,
  context: CallContext,
) => UnaryAnswer<M> | Promise<UnaryAnswer<M>> | Outcome<UnaryAnswer<M>>;

/** `requests` ends when the caller half-closes, and throws the call's status error if the call ends early. */
export type StreamHandler<M extends MethodDescriptor> = (
  requests: AsyncIterable<RequestOf<M>>,
  out: ResponseSink<ResponseOf<M>>,
  context: CallContext,
) => Promise<void>;

export type HandlerFor<M extends MethodDescriptor> = M["kind"] extends "unary" ? UnaryHandler<M> : StreamHandler<M>;

/** Handlers of one service, keyed as in its descriptor. */
export type ServiceHandlers<S extends ServiceDescriptor> = {
  readonly [K in keyof S["methods"]]: HandlerFor<S["methods"][K]>;
};

/** Service with its handlers, with the message types erased for the transports. */
export interface ServiceRegistration {
  readonly service: ServiceDescriptor;
  readonly handlers: Readonly<Record<string, unknown>>;
}

/** Type-checks the handlers against the descriptor and erases the types. */
export function serve<S extends ServiceDescriptor>(service: S, handlers: ServiceHandlers<S>): ServiceRegistration {
  return { service, handlers: handlers as Readonly<Record<string, unknown>> };
}

/**
 * Callbacks for each call, which must return quickly. They run in this order, except that the JSON gateway runs
 * `received` first for a unary call.
 */
export interface CallHooks {
  started?(context: CallContext): void;
  /** Runs before the handler. Throws to refuse the call. */
  admit?(context: CallContext): void;
  /** Payload bytes of a message, without the five bytes of gRPC framing. */
  received?(context: CallContext, byteLength: number): void;
  sent?(context: CallContext, byteLength: number): void;
  /** Runs exactly once for each started call. `error` is undefined for OK. */
  ended?(context: CallContext, error: StatusError | undefined): void;
}
