// A backup runs unattended, so its log must say why the cluster does not answer.
import { DEADLINE_TEXT, errorText } from "../../errors.ts";

/** Returns the text of an error; for a timeout, the endpoints and the failure that was retried until then. */
export function outageText(error: unknown, endpoints: readonly string[]): string {
  if (errorText(error) !== DEADLINE_TEXT) return errorText(error);
  let cause: unknown = error;
  // The texts of grpc itself have durations, so a repeated failure would not be recognized.
  while (cause instanceof Error && cause.name !== "ConnectionError" && cause.name !== "EtcdError") cause = cause.cause;
  return `no answer from ${endpoints.join(", ")}: ${cause instanceof Error ? errorText(cause) : DEADLINE_TEXT}`;
}
