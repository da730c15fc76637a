// Turns a timeout into its cause, for the commands that etcd's etcdctl does not have.
import { ERROR, ExitError } from "@etcd-ts/cli";
import type { Connected } from "../context.ts";
import { errorText, isTransient } from "../errors.ts";

/** Returns an error that names the lost quorum if that is why a call has failed; otherwise `error`. */
export async function explainedFailure({ client, tls }: Connected, error: unknown): Promise<unknown> {
  if (!isTransient(error)) return error;
  const { diagnoseAll } = await import("./diagnose.ts");
  const findings = await diagnoseAll(client.endpoints, tls);
  const finding = findings.find((each) => each?.step === "no leader");
  if (!finding) return error;
  const exitCode = error instanceof ExitError ? error.exitCode : ERROR;
  const text = `${errorText(error)}: ${finding.endpoint} has no leader (${finding.problem}), so the quorum is lost: ${finding.advice}`;
  return new ExitError(exitCode, text, { cause: error });
}
