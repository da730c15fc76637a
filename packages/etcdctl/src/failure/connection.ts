// Says why a cluster does not answer, for every command: while it waits, and after it has failed.
import { type Colors, type Io, openColors, terminalText, usesOwnWords, writeLog } from "@etcd-ts/cli";
import type { Target, Trace } from "../connect/make-context.ts";
import { distributionHint } from "../contexts/kubernetes-nodes.ts";
import type { Finding } from "./diagnose.ts";
import { causeOf, type Findings, findingsOf } from "./outage.ts";

interface Wait {
  readonly target: Target;
  readonly color: string;
  readonly isOver?: (() => boolean) | undefined;
}

/** Prints a diagnosis if no endpoint is usable. A member that is only busy will answer, and so counts as usable. */
export async function explainWait(io: Io, trace: Trace, { target, color, isOver }: Wait): Promise<void> {
  if (target.endpoints.every((endpoint) => trace.explained?.has(endpoint.trim()))) return;
  const findings = await findingsOf(target);
  const colors = await openColors(color, io.err.isTerminal, io.env);
  const hasUsable = findings.some((each) => each === undefined || each.silence === "busy");
  if (hasUsable || trace.hasEnded || isOver?.()) return;

  if (usesOwnWords(io)) {
    io.err.write("Waiting for a usable endpoint:\n");
    writeFindings(io, colors, trace, findings);
  } else {
    writeLog(io, "warn", "etcdctl/main.go:1", "waiting for a usable endpoint", { error: causeOf(findings) });
    for (const finding of findings) if (finding) noteExplained(trace, finding);
  }
}

function noteExplained(trace: Trace, { endpoint, step }: Finding): void {
  trace.explained = (trace.explained ?? new Map<string, Finding["step"]>()).set(endpoint, step);
}

/** Prints each finding with its advice, unless it has been printed already. */
export function writeFindings(io: Io, colors: Colors, trace: Trace, findings: Findings): void {
  const found = findings.filter((each) => each !== undefined);
  if (found.length === 0 && findings.length > 0) {
    const limit = trace.step === "authentication" ? "--dial-timeout" : "--command-timeout";
    io.err.write(`  all endpoints answer now\n    ${colors.faint(`try: again, or with a longer ${limit}`)}\n`);
  }

  // Print "no leader" only once: the reason is the same for all members.
  const leaderless = found.find(({ step }) => step === "no leader");
  const shown = found
    .filter((each) => each.step !== "no leader" || each === leaderless)
    .filter(({ endpoint, step }) => trace.explained?.get(endpoint) !== step);
  for (const { advice, endpoint, problem, step } of shown) {
    io.err.write(`  ${colors.name(terminalText(endpoint))}: ${step}: ${terminalText(problem)}\n`);
    io.err.write(`    ${colors.faint(`try: ${terminalText(advice)}`)}\n`);
  }
  for (const finding of found) noteExplained(trace, finding);

  const reachesNone = found.length === findings.length && !leaderless;
  if (reachesNone && shown.length > 0 && !trace.target?.tls?.cert) io.err.write(distributionHint());
}
