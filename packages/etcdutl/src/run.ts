// Runs a command line and returns its exit code.
import {
  BAD_ARGS,
  type Command,
  completing,
  ERROR,
  ExitError,
  explainUnknownCommand,
  FlagError,
  Flags,
  isCompletionRequest,
  isEtcdCommandLine,
  isTty,
  mistakeText,
  openColors,
  otherToolAdvice,
  plainText,
  renderReport,
  sentenceEndingIn,
  shortUsage,
  stackText,
  SUCCESS,
  terminalText,
  UnknownCommandError,
  usageText,
  usesOwnWords,
  writeCandidates,
} from "@etcd-ts/cli";
import {
  COMPARE_ARGUMENT,
  ENTRIES_ARGUMENT,
  JOIN_ARGUMENT,
  TRACE_ARGUMENT,
  LINEAGE_ARGUMENT,
  lastCopyAdvice,
  RECEIVE_ARGUMENT,
  SHA256_ARGUMENT,
  STEP_ARGUMENT,
} from "@etcd-ts/cli/operations";
import { OfflineFatal, offlineErrorText } from "@etcd-ts/server/storage";
import { SERVE_ARGUMENT } from "@etcd-ts/sources";
import type { CommandContext, ToolIo } from "./context.ts";
import { printHelp } from "./help.ts";
import { layerAdvice } from "./layer-advice.ts";
import { waitForMembers } from "./lock-timeout.ts";
import { consoleLogger, log } from "./log.ts";
import { dataDirAdvice, hasSourceSecond } from "./operand-advice.ts";
import { loadFormat } from "./print.ts";
import { etcdutl } from "./program.ts";
import { rightsAdvice } from "./rights-advice.ts";
import { spaceAdvice } from "./space-advice.ts";

/** Runs one command line. Never throws: failures are written to `io.err` and reported by the exit code. */
export async function runCli(io: ToolIo): Promise<number> {
  if (io.argv[0] === SERVE_ARGUMENT && process.send) {
    // No command of etcd's own etcdctl reads a source.
    const ownIo = { ...io, isOwnCommandLine: true };
    return await (await import("./sources/serve.ts")).serveParent({ io: ownIo, logger: consoleLogger(ownIo) });
  }
  if (io.argv[0] === LINEAGE_ARGUMENT && process.send) {
    const quiet = { ...io, err: { ...io.err, write: () => {} } };
    const { sendLineage } = await import("./input/lineage.ts");
    return await sendLineage({ io: quiet, logger: consoleLogger(quiet) }, io.argv.slice(1));
  }
  if (io.argv[0] === JOIN_ARGUMENT) {
    const ownIo = { ...io, isOwnCommandLine: true };
    return await (await import("./join.ts")).writeJoinedMember({ io: ownIo, logger: consoleLogger(ownIo) }, io.argv[1]);
  }
  if (io.argv[0] === TRACE_ARGUMENT || io.argv[0] === ENTRIES_ARGUMENT || io.argv[0] === COMPARE_ARGUMENT)
    return await (await import("./compare.ts")).answerComparison(io);
  if (io.argv[0] === RECEIVE_ARGUMENT || io.argv[0] === SHA256_ARGUMENT)
    return await (await import("./snapshot-copy.ts")).answerAboutCopy(io);
  if (io.argv[0] === STEP_ARGUMENT) return await (await import("./restore-step.ts")).takeStep(io, runCli);
  const program = etcdutl();
  if (isCompletionRequest(io.argv)) {
    const found = completing(program, io.argv.slice(1, -1), io.argv.at(-1) ?? "");
    writeCandidates(io, found.kind === "names" ? found.candidates : { words: [] });
    return SUCCESS;
  }
  program.program = {
    contextOf(command, flags) {
      chosen = command;
      io.treatOutputAs?.(command.outputKind(flags) ?? "result");
      commandIo = { ...io, isOwnCommandLine: !isEtcdCommandLine(command, flags) };
      return { command, flags, io: commandIo, logger: consoleLogger(commandIo) };
    },
    showHelp: (command) => (explainUnknownCommand(io, command) ? undefined : printHelp(io, command)),
  };
  let chosen: Command<CommandContext> = program;
  let commandIo = io;
  try {
    const { command, rest } = program.resolve(io.argv);
    program.hook("preAction", () => waitForMembers(command, io));
    program.hook("preAction", () => loadFormat(new Flags(command).string("write-out")));
    // `snapshot save` is deprecated except with --data-dir, which etcd's tool never supported.
    if (command.deprecation !== undefined && !rest.some((word) => /^--(data-dir|from)/.test(word))) {
      io.err.write(`Command "${command.name()}" is deprecated, ${command.deprecation}\n`);
    }
    await program.parseAsync(io.argv, { from: "user" });
    return SUCCESS;
  } catch (error) {
    const exitCode = await reportFailure(commandIo, error, chosen);
    const advice = rightsAdvice(error);
    if (advice !== undefined) io.err.write(`${terminalText(advice)}\n`);
    const ways = lastCopyAdvice(error) + layerAdvice(error) + spaceAdvice(error, chosen);
    if (ways !== "") io.err.write(ways);
    const stack = stackText(error, io.env);
    if (stack !== "") io.err.write(stack);
    return exitCode;
  }
}

async function reportFailure(io: ToolIo, error: unknown, command: Command<CommandContext>): Promise<number> {
  const colors = await openColors("auto", io.err.isTerminal, io.env);
  const label = colors.bad("Error:");
  const printError = (text: string, ending?: string): void => {
    const lines = `Error: ${text}`.split("\n").map((line) => sentenceEndingIn(line, ending));
    const shown = label + renderReport(io.err, lines).slice("Error:".length);
    // A pipe gets the bytes of etcd's tool, unescaped.
    io.err.write(isTty(io.err) ? shown : `Error: ${text}\n`);
  };
  if (error instanceof ExitError) {
    if (!error.isReported) printError(usesOwnWords(io) ? plainText(error.message) : error.message, error.command);
    if (!usesOwnWords(io)) return error.exitCode;
    if (error.advice !== undefined) io.err.write(`  ${colors.faint(`try: ${terminalText(error.advice)}`)}\n`);
    else if (error.exitCode === BAD_ARGS) io.err.write(`Usage: ${shortUsage(command)}\n`);
    return error.exitCode;
  }
  const other = otherToolAdvice("utl", io.argv, command.path[0]?.commandWord(io.argv));
  const isOfOwnCommand = error instanceof FlagError && error.command.path.some(({ isExtra }) => isExtra);
  if ((error instanceof UnknownCommandError || error instanceof FlagError) && (isOfOwnCommand || usesOwnWords(io))) {
    io.err.write(`${label} ${mistakeText(error, command, other || dataDirAdvice(error, io.argv))}`);
  } else if (error instanceof UnknownCommandError) {
    io.err.write(`Error: ${error.message}\nRun 'etcdutl --help' for usage.\nError: ${error.message}\n${other}`);
  } else if (error instanceof FlagError) {
    io.err.write(`Error: ${error.message}\n${usageText(error.command)}\nError: ${error.message}\n${other}`);
  } else if (error instanceof OfflineFatal) {
    log(io, "fatal", error.message, { error: offlineErrorText(error.cause) });
  } else {
    printError(offlineErrorText(error));
    if (usesOwnWords(io) && hasSourceSecond(command)) io.err.write(`Usage: ${shortUsage(command)}\n`);
  }
  return ERROR;
}
