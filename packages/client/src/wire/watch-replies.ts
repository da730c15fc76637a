/** Parts of watch responses that clients parse. A member and the gRPC proxy must format them identically. */
import { codeName } from "./errors.ts";
import type { ResponseHeader, WatchResponse } from "./gen/rpc.gen.ts";

const NO_WATCHER = -1n;

/** Returns the response to a refused create request. */
export function refusedWatch(header: ResponseHeader, cancelReason: string): Partial<WatchResponse> {
  return { header, watchId: NO_WATCHER, created: true, canceled: true, cancelReason };
}

/** Formats a status as grpc-go does. */
export function cancelReasonOf(code: number, message: string): string {
  return `rpc error: code = ${codeName(code)} desc = ${message}`;
}
