// Turns a timeout into its cause, for the commands that etcd's etcdctl does not have.
import { ERROR, ExitError } from "@etcd-ts/cli";
import type { Connected } from "../context.ts";
import { errorText, isTransient } from "../errors.ts";
import type { Finding } from "./diagnose.ts";

/** Returns an error that names the lost quorum or the unreachable cluster if that is why a call has failed. */
export async function explainedFailure({ client, tls }: Connected, error: unknown): Promise<unknown> {
  if (!isTransient(error)) return error;
  const { diagnoseAll } = await import("./diagnose.ts");
  const findings = await diagnoseAll(client.endpoints, tls);
  const cause = causeOf(findings);
  if (cause === undefined) return error;
  const exitCode = error instanceof ExitError ? error.exitCode : ERROR;
  return new ExitError(exitCode, `${errorText(error)}: ${cause}`, { cause: error });
}

function causeOf(findings: readonly (Finding | undefined)[]): string | undefined {
  const lost = findings.find((each) => each?.step === "no leader");
  if (lost) return `${lost.endpoint} has no leader (${lost.problem}), so the quorum is lost: ${lost.advice}`;
  const unreachable = findings.flatMap((each) => (each ? `${each.endpoint} (${each.problem})` : []));
  if (unreachable.length === 0 || unreachable.length < findings.length) return undefined;
  return `cannot reach ${unreachable.join(", ")}`;
}
