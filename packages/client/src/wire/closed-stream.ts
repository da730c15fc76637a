/**
 * What it means if a call ends without an answer of its member. grpc-js tells the cases apart only by their texts, which
 * `connection.test.ts` pins. etcdctl's quick client reports the same cases with the statuses below.
 */
import { Code } from "./errors.ts";

interface Status {
  readonly code: number;
  readonly details: string;
}

/**
 * The peer has reset the stream with REFUSED_STREAM, or its GOAWAY has named an earlier stream as the last. Both
 * guarantee that the call was not processed (RFC 9113, section 8.7).
 */
export const REFUSED_STREAM: Status = { code: Code.Unavailable, details: "Stream refused by server" };
export const NOT_CONNECTED: Status = { code: Code.Unavailable, details: "No connection established" };
export const CLOSED_BY_SERVER: Status = { code: Code.Unavailable, details: "the connection was closed by the server" };

/** A refusal has the second text if the request had not been written completely. */
const REFUSALS: ReadonlySet<string> = new Set([
  REFUSED_STREAM.details,
  "Write error: Stream closed with error code NGHTTP2_REFUSED_STREAM",
]);

/**
 * Returns "unconnected" or "refused" for a call that was certainly not executed, and "unknown" for one that may have
 * been. That includes a proxy's 502 and 504, which do not tell how far the request got. Undefined: the status is final.
 */
export function outcomeOf({ code, details }: Status): "unconnected" | "refused" | "unknown" | undefined {
  if (code === Code.Internal) {
    if (details.startsWith("Failed to start HTTP/2 stream")) return "refused";
    return details.startsWith("Received RST_STREAM") ? "unknown" : undefined;
  }
  if (code !== Code.Unavailable) return undefined;
  if (REFUSALS.has(details)) return "refused";
  return /^(?:No connection established|Name resolution failed)/.test(details) ? "unconnected" : "unknown";
}

/**
 * Returns whether grpc-js reports a closed stream or connection as something else. `mayHaveRun`: a refusal proves
 * nothing, because the response had begun, or because Node has given the error code of a GOAWAY to all open streams.
 */
export function isDisguisedClose({ code, details }: Status, mayHaveRun: boolean): boolean {
  // A caller that cancels never sees this error.
  if (code === Code.Canceled) return details === "Call cancelled";
  // ENHANCE_YOUR_CALM, as after too many pings.
  if (code === Code.ResourceExhausted) return details === "Bandwidth exhausted or memory limit exceeded";
  return mayHaveRun && REFUSALS.has(details);
}
