/**
 * Converts errors to gRPC statuses. An EtcdError keeps its code and text, and an error caused by a bug becomes
 * Internal; anything else becomes Unknown with its message, like a plain Go error.
 */
import { Code, EtcdError } from "@etcd-ts/client/wire";
import { Reader, TooManyFieldsError } from "@etcd-ts/client/wire/internal";
import { InvariantError } from "../lib/assert.ts";
import { DamageError } from "../lib/damage.ts";
import type { Logger } from "../lib/log.ts";
import type { MethodDescriptor } from "./handlers.ts";
import type { RpcLimits } from "./server.ts";

/** gRPC status other than OK, for texts outside etcd's public error table. */
export class StatusError extends Error {
  override readonly name = "StatusError";
  readonly code: number;

  constructor(code: number, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

export function canceledError(): StatusError {
  return new StatusError(Code.Canceled, "context canceled");
}

export function deadlineError(): StatusError {
  return new StatusError(Code.DeadlineExceeded, "context deadline exceeded");
}

/** Error for calls that a stopping server does not wait for. */
export function stoppedError(): StatusError {
  return statusOf(new EtcdError("Stopped"));
}

/** Returns whether an error comes from a bug rather than from the request; its text is only logged. */
function isFault(error: unknown): error is Error {
  return error instanceof TypeError || error instanceof RangeError || error instanceof ReferenceError;
}

/**
 * Converts an error to a status. Throws only for a broken invariant, which must end the process because a response
 * would be built from memory that can no longer be trusted.
 */
export function statusOf(error: unknown): StatusError {
  if (error instanceof StatusError) return error;
  if (error instanceof EtcdError) return new StatusError(error.code, error.message, { cause: error });
  // etcd's Go client repeats a read, or reopens a stream, on another member only after Unavailable.
  if (error instanceof DamageError)
    return new StatusError(error.hasPeers ? Code.Unavailable : Code.DataLoss, error.message, { cause: error });
  if (error instanceof InvariantError) throw error;
  if (isFault(error)) return new StatusError(Code.Internal, "internal error", { cause: error });
  if (error instanceof Error) return new StatusError(Code.Unknown, error.message, { cause: error });
  return new StatusError(Code.Unknown, String(error));
}

export interface FaultReporter {
  readonly logger: Logger;
  readonly onFatal: (error: unknown) => void;
}

/** Returns the status that ends a failed call. Logs a bug; passes a broken invariant to `onFatal`. */
export function endingStatus(error: unknown, path: string, { logger, onFatal }: FaultReporter): StatusError {
  let status: StatusError;
  try {
    status = statusOf(error);
  } catch (invariantError) {
    onFatal(invariantError);
    return new StatusError(Code.Internal, "internal error");
  }
  if (isFault(status.cause)) {
    logger.error("a call failed because of an internal error", {
      path,
      error: status.cause,
      stack: status.cause.stack,
    });
  }
  return status;
}

/** Returns grpc-go's text for a request over the receive limit. */
export function tooLargeMessage(byteLength: number, limit: number): string {
  return `grpc: received message larger than max (${byteLength} vs. ${limit})`;
}

/** Finite, so that the fields of a request can still be counted. */
const UNLIMITED_FIELDS = 2 ** 27;

/**
 * Decodes a request, and reports its size to `held`. On failure, throws the status that ends the call, with grpc-go's
 * text for a malformed message.
 */
export function decodeRequest(
  { request }: MethodDescriptor,
  bytes: Uint8Array,
  { requestFieldsMax = UNLIMITED_FIELDS }: RpcLimits,
  held?: { hold(encodedBytes: number, fields: number): void },
): unknown {
  const reader = new Reader(bytes).limitFields(requestFieldsMax);
  let message: unknown;
  try {
    message = request.read(reader, reader.limit);
  } catch (error) {
    // Only transactions contain lists of messages.
    if (error instanceof TooManyFieldsError) throw statusOf(new EtcdError("TooManyOps"));
    const text = `grpc: error unmarshalling request: ${(error as Error).message}`;
    throw new StatusError(Code.Internal, text, { cause: error });
  }
  held?.hold(bytes.length, requestFieldsMax - reader.fieldsLeft);
  return message;
}
