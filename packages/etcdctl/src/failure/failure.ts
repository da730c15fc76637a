// Reports failures: as etcdctl's text, with advice in our own words, or as one JSON object (--errors=json).
import {
  type AnyCommand,
  ERROR,
  ExitError,
  FlagError,
  type Flags,
  type Io,
  isAboutUsage,
  mistakeText,
  openColors,
  otherToolAdvice,
  plainText,
  remarksOnResult,
  shellCommand,
  shortUsage,
  stackText,
  terminalJson,
  terminalText,
  textFor,
  UnknownCommandError,
  usesOwnWords,
} from "@etcd-ts/cli";
import { lastCopyAdvice } from "@etcd-ts/cli/operations";
import type { ErrorKind } from "@etcd-ts/client/wire";
import { codeName } from "@etcd-ts/client/wire/internal";
import { connectionErrorIn, errorText, isTransient, kindOf, rpcCodeOf } from "../errors.ts";
import { helpText } from "../help.ts";
import type { Trace } from "../connect/make-context.ts";
import { writeFindings } from "./connection.ts";
import { causeOf, type Findings, findingsIn, findingsOf } from "./outage.ts";

const NEEDS_USER = "--user NAME, because the cluster requires authentication";

/** What to try after an error of etcd. */
const ADVICE: Partial<Record<ErrorKind, string>> = {
  NoSpace: "etcdctl space recover --dry-run",
  RootUserNotExist: "etcdctl user add root",
  RootRoleNotExist: "etcdctl user grant-role root root",
  UserEmpty: NEEDS_USER,
  AuthInnerUserEmpty: NEEDS_USER,
  PermissionDenied: "another --user, or let root grant a role: etcdctl help role grant-permission",
  AuthInnerPermissionDenied: "a --user with the root role",
  NotSupportedForLearner: "--endpoints with a voter",
  MemberNotFound: "etcdctl member list",
};

const exitNames: Readonly<Record<number, string>> = {
  1: "Error",
  2: "BadConnection",
  3: "InvalidInput",
  4: "BadFeature",
  5: "Interrupted",
  128: "BadArgs",
};

interface FailureContext {
  /** The program itself if the command line could not be read. */
  readonly command: AnyCommand;
  readonly trace: Trace;
  /** Undefined if the command line could not be read. */
  readonly flags: Flags | undefined;
}

/** @returns the exit code */
export async function reportFailure(io: Io, error: unknown, context: FailureContext): Promise<number> {
  const exitCode = await explain(io, error, context);
  if (errorsFormat(io, context.flags) === "json") return exitCode;
  if (await lacksTransportFlag(context))
    io.err.write(
      "--insecure-skip-tls-verify does not turn on TLS: add --insecure-transport=false, or write https:// before each endpoint\n",
    );
  const stack = stackText(error, io.env);
  if (stack !== "") io.err.write(stack);
  return exitCode;
}

/** Returns whether a command line has failed because it expects TLS without a scheme, as etcdctl 3.6 would use it. */
async function lacksTransportFlag({ flags, trace: { target } }: FailureContext): Promise<boolean> {
  if (!target || target.tls || !flags?.bool("insecure-skip-tls-verify")) return false;
  const endpoints = target.endpoints.filter((endpoint) => !/^\s*http:/i.test(endpoint));
  return (await findingsOf({ endpoints, tls: undefined })).some((finding) => finding?.isMisconfigured);
}

async function explain(io: Io, error: unknown, context: FailureContext): Promise<number> {
  const { command, trace, flags } = context;
  const { exitCode, isReported } = error instanceof ExitError ? error : { exitCode: ERROR, isReported: false };
  const diagnosis = async (): Promise<Findings> =>
    isTransient(error) ? (findingsIn(error) ?? (await findingsOf(trace.target))) : [];
  if (errorsFormat(io, flags) === "json") {
    const finding = (await diagnosis()).find((found) => found !== undefined);
    // A command that goes on after a failed endpoint ends with an error that has no cause.
    const isSummary = isReported && trace.hasUnloggedAttempt && !isTransient(error);
    const [lastFailed] =
      isSummary && trace.endpoint ? await findingsOf({ endpoints: [trace.endpoint], tls: trace.target?.tls }) : [];
    const rpcCode = rpcCodeOf(error);
    const code = rpcCode === undefined ? (exitNames[exitCode] ?? "Error") : codeName(rpcCode);
    const endpoint = finding?.endpoint ?? trace.endpoint;
    const stack = stackText(error, io.env) || undefined;
    const object = {
      code,
      message: errorText(error),
      step: finding?.step ?? trace.step,
      endpoint,
      exitCode,
      problem: (finding ?? lastFailed)?.problem,
      stack,
    };
    io.err.write(`${terminalJson(JSON.stringify(object))}\n`);
    return exitCode;
  }
  const colors = await openColors(flags?.string("color") ?? "auto", io.err.isTerminal, io.env);
  const label = colors.bad("Error:");
  const isUsageError = error instanceof UnknownCommandError || error instanceof FlagError;
  const isOfRestore =
    error instanceof FlagError && error.command.parent?.name() === "snapshot" && error.command.name() === "restore";
  const word = error instanceof UnknownCommandError ? error.typed : isOfRestore ? "snapshot" : undefined;
  const other = otherToolAdvice("ctl", io.argv, word);
  const isOfOwnCommand = error instanceof FlagError && error.command.path.some(({ isExtra }) => isExtra);
  if (isUsageError && (isOfOwnCommand || remarksOnResult(io))) {
    io.err.write(`${label} ${mistakeText(error, command, other)}`);
    return exitCode;
  }
  if (error instanceof UnknownCommandError) {
    // In etcdctl 3.5 cobra prints the message, and then etcdctl prints it again.
    io.err.write(`${label} ${error.message}\nRun 'etcdctl --help' for usage.\n${label} ${error.message}\n${other}`);
    return exitCode;
  }
  if (error instanceof FlagError) {
    io.err.write(`${label} ${error.message}\n`);
    io.out.write(helpText(error.command));
    io.err.write(`\n${label} ${error.message}\n${other}`);
    return exitCode;
  }
  // Only the errors of commands that etcd has too stay unescaped, and only for a pipe.
  const text = command.isExtra ? terminalText(errorText(error)) : textFor(io.err, errorText(error));
  // Our own words have the cause below. A log has it in the lines about failed attempts, unless the command omits those.
  const lacksCause = !isReported && !usesOwnWords(io) && trace.hasUnloggedAttempt && !findingsIn(error);
  const cause = lacksCause ? furtherCause(error, await diagnosis()) : undefined;
  const ending = cause === undefined ? "" : `; ${terminalText(cause)}`;
  if (!isReported) io.err.write(`${label} ${usesOwnWords(io) ? plainText(text) : text}${ending}\n`);
  const lastCopy = lastCopyAdvice(error);
  if (lastCopy !== "") io.err.write(lastCopy);
  const kind = kindOf(error);
  const advice = kind && ADVICE[kind];
  // A maintenance job that runs under a lock never starts during NOSPACE, so it cannot give this advice itself.
  const isAlwaysAdvised = kind === "NoSpace" && command.name() === "lock";
  if (!usesOwnWords(io) && !isAlwaysAdvised) return exitCode;
  if (error instanceof ExitError && error.advice !== undefined) {
    io.err.write(`  ${colors.faint(`try: ${terminalText(error.advice)}`)}\n`);
  } else if (isAboutUsage(error) && trace.step === "arguments") {
    io.err.write(`Usage: ${shortUsage(command)}\n`);
  } else if (kind === "UserEmpty" && /^[^:]/.test(flags?.string("user") ?? "")) {
    // As in etcd, the client does not log in without a password, so the server sees no user.
    io.err.write(`  ${colors.faint("try: a password for --user; it was empty, so there was no login")}\n`);
  } else if (advice !== undefined) {
    const program = shellCommand(trace.programWords?.() ?? ["etcdctl"]);
    io.err.write(`  ${colors.faint(`try: ${advice.replace(/^etcdctl\b/, () => program)}`)}\n`);
  } else if (isTransient(error)) {
    const { isOtherCluster } = await import("../connect/cluster-choice.ts");
    const findings = await diagnosis();
    // Endpoints of different clusters all answer, and another attempt would fail in the same way.
    if (!isOtherCluster(error) || findings.some(Boolean)) writeFindings(io, colors, trace, findings);
  } else if (trace.step === "authentication") {
    const hint = "auth: check --user, and the password (--password-file, ETCDCTL_PASSWORD or the prompt)";
    io.err.write(`  ${colors.faint(hint)}\n`);
  }
  return exitCode;
}

/** Returns undefined if the error already quotes its failure to connect, and the diagnosis has got no further. */
function furtherCause(error: unknown, findings: Findings): string | undefined {
  const failure = connectionErrorIn(error);
  const isQuoted = failure !== undefined && errorText(error).includes(failure.message);
  const reachesNoPort = findings.every((each) => each?.step === "dns" || each?.step === "tcp");
  return isQuoted && reachesNoPort ? undefined : causeOf(findings);
}

/** Returns --errors or ETCDCTL_ERRORS; searches the raw arguments if the command line could not be parsed. */
function errorsFormat(io: Io, flags: Flags | undefined): string {
  if (flags?.changed("errors")) return flags.string("errors");
  const at = io.argv.findIndex((word) => word === "--errors" || word.startsWith("--errors="));
  const word = at < 0 ? undefined : io.argv[at];
  if (word === "--errors") return io.argv[at + 1] ?? "text";
  return word?.slice("--errors=".length) ?? io.env.ETCDCTL_ERRORS ?? "text";
}
