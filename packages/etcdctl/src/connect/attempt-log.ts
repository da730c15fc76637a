// The log line that etcd's client writes for each failed attempt of a call; scripts search for its exact text.
import { type Io, quote, writeLog } from "@etcd-ts/cli";
import { alertName, errnoText } from "@etcd-ts/formats/go/errno";
import type { FailedAttempt } from "@etcd-ts/client";
import { errorText, statusText } from "../errors.ts";

/** Formats a timed-out call; includes the connection error if it is known. */
export function attemptText(error: unknown): string {
  const { code, message, cause } = error as Partial<Error> & { code?: number };
  if (!(cause instanceof Error) || cause.name !== "ConnectionError") return errorText(error);
  return statusText(code ?? 2, balancerText(message ?? "", cause.message));
}

const balancerText = (details: string, connectionError: string | undefined): string =>
  connectionError === undefined
    ? details
    : `latest balancer error: last connection error: connection error: desc = ${quote(dialText(connectionError))}`;

/** @param endpoints endpoints of the client; the first one appears in the log line */
export function logAttempt(
  io: Pick<Io, "err" | "timestamp">,
  endpoints: readonly string[],
  { attempt, code, details, connectionError }: FailedAttempt,
  logger = "etcd-client",
): void {
  const error = statusText(code, balancerText(details, connectionError));
  const fields = { target: targetOf(endpoints[0] ?? ""), attempt, error };
  writeLog(io, "warn", "v3/retry_interceptor.go:63", "retrying of unary invoker failed", fields, logger);
}

/** Returns the target name as in the Go client's log: a dummy memory address followed by the endpoint. */
const targetOf = (endpoint: string): string =>
  `etcd-endpoints://0xc000${process.pid.toString(16).padStart(6, "0")}/${endpoint.trim().replace(/^[a-z]+:\/\//, "")}`;

/** Formats a connection failure as Go does. */
export function dialText(problem: string): string {
  const [, code, where = ""] = /^connect (E[A-Z]+) (.*)$/.exec(problem) ?? [];
  if (code !== undefined) {
    const network = where.startsWith("/") || where.startsWith("@") ? "unix" : "tcp";
    return `transport: Error while dialing: dial ${network} ${where}: connect: ${errnoText({ code, message: code })}`;
  }
  const [, port] = /^Port should be .* \((\d+)\)/.exec(problem) ?? [];
  if (port !== undefined) return `transport: Error while dialing: dial tcp: address ${port}: invalid port`;
  const [, host] = /^Name resolution failed for target dns:(.*?)(?::\d+)?$/.exec(problem) ?? [];
  if (host !== undefined) return `transport: Error while dialing: dial tcp: lookup ${host}: no such host`;
  // The server closed the connection before it sent HTTP/2 settings: it may expect TLS.
  if (/^Failed to connect \(/.test(problem)) return "error reading server preface: EOF";
  const [, alert] = / alert ([a-z ]+):/.exec(problem) ?? [];
  if (alert !== undefined) return `error reading server preface: remote error: tls: ${alertName(alert)}`;
  return `transport: authentication handshake failed: ${tlsText(problem)}`;
}

function tlsText(problem: string): string {
  if (/self[- ]signed|unable to (?:get|verify)/i.test(problem)) {
    return "tls: failed to verify certificate: x509: certificate signed by unknown authority";
  }
  if (/has expired/i.test(problem)) {
    return "tls: failed to verify certificate: x509: certificate has expired or is not yet valid";
  }
  if (/wrong version number|packet length too long/i.test(problem)) {
    return "tls: first record does not look like a TLS handshake";
  }
  return /disconnected before secure/.test(problem) ? "EOF" : problem;
}
