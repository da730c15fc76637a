// Turns a timeout into its cause.
import { ERROR, ExitError } from "@etcd-ts/cli";
import type { Connected } from "../context.ts";
import { errorText, isTransient } from "../errors.ts";
import type { Finding } from "./diagnose.ts";
import type { Target } from "../connect/make-context.ts";

/** The diagnosis of each endpoint; undefined for one that works. */
export type Findings = readonly (Finding | undefined)[];

/** A failure whose text has its cause. */
class OutageError extends ExitError {
  readonly findings: Findings;

  constructor(error: unknown, cause: string, findings: Findings) {
    super(error instanceof ExitError ? error.exitCode : ERROR, `${errorText(error)}: ${cause}`, { cause: error });
    this.findings = findings;
  }
}

/** Returns the diagnosis that {@link explainedFailure} has put into the text of an error, if any. */
export function findingsIn(error: unknown): Findings | undefined {
  if (error instanceof OutageError) return error.findings;
  return error instanceof Error ? findingsIn(error.cause) : undefined;
}

export async function findingsOf(target: Target | undefined): Promise<Findings> {
  if (!target) return [];
  const { diagnoseAll } = await import("./diagnose.ts");
  return diagnoseAll(target.endpoints, target.tls);
}

/**
 * Returns an error that names the lost quorum or the unreachable cluster if that is why a call has failed. Every failure
 * gets its cause when it is reported, so a command needs this only to add words after the cause.
 */
export async function explainedFailure({ client, tls }: Connected, error: unknown): Promise<unknown> {
  if (!isTransient(error)) return error;
  const findings = await findingsOf({ endpoints: client.endpoints, tls });
  const cause = causeOf(findings);
  return cause === undefined ? error : new OutageError(error, cause, findings);
}

/** Returns the findings as one clause; undefined if the cluster can be used. */
export function causeOf(findings: Findings): string | undefined {
  const lost = findings.find((each) => each?.step === "no leader");
  if (lost) return `${lost.endpoint} has no leader (${lost.problem}), so the quorum is lost: ${lost.advice}`;
  const unreachable = findings.flatMap((each) => (each ? `${each.endpoint} (${each.problem})` : []));
  if (unreachable.length === 0 || unreachable.length < findings.length) return undefined;
  return `cannot reach ${unreachable.join(", ")}`;
}
