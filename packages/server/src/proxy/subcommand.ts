/** Command line of `etcd gateway` and `etcd grpc-proxy`: argument parsing, help, errors and exit codes. */
import { Command, ExitError, FlagError, type Flag, type Flags, usageText } from "@etcd-ts/cli";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";

export interface ProxyDeps {
  /** The whole command line. */
  readonly argv: readonly string[];
  readonly clock: Clock;
  readonly random: Random;
  /** Creates the logger. Called only when a proxy is about to start, not for help. */
  logger(level: "debug" | "info"): Logger;
  print(text: string): void;
  printError(text: string): void;
  /** Notifies the service manager that the proxy is ready. */
  ready(logger: Logger): void;
}

/** Ends the command with exit code 1 and prints the text to standard output or standard error. */
export class StartError extends Error {
  readonly isOnStderr: boolean;

  constructor(text: string, isOnStderr = false) {
    super(text);
    this.isOnStderr = isOnStderr;
  }
}

export interface StartCommand<Deps, T> {
  /** For example `gateway`. */
  readonly name: string;
  /** Summary of `start`, the only command below `name`. */
  readonly startSummary: string;
  flags(): readonly Flag[];
  start(flags: Flags, deps: Deps): Promise<T>;
}

/** Runs `etcd NAME ARGS`. Returns the result of `start`, or an exit code if the command printed help or an error. */
export async function runStartCommand<Deps extends ProxyDeps, T>(
  { name, startSummary, flags, start }: StartCommand<Deps, T>,
  args: readonly string[],
  deps: Deps,
): Promise<T | { readonly code: number }> {
  const { print, printError } = deps;
  let outcome: T | { readonly code: number } = { code: 0 };
  const startCommand = new Command<Flags>("start")
    .summary(startSummary)
    .flags(...flags())
    .run(async (given) => {
      outcome = await start(given, deps);
    });
  const parent = new Command<Flags>(name).summary(`${name} related command`).subcommands(startCommand);
  const etcd = new Command<Flags>("etcd").subcommands(parent);
  etcd.program = {
    contextOf: (_command, given) => given,
    showHelp: (command) => print(`${command.summary()}\n\n${usageText(command)}`),
  };
  try {
    await etcd.parseAsync([name, ...args], { from: "user" });
    return outcome;
  } catch (error) {
    if (error instanceof FlagError) {
      printError(`Error: ${error.message}\n${usageText(error.command)}\n${error.message}`);
    } else if (error instanceof ExitError) {
      printError(`Error: ${error.message}\n`);
    } else if (error instanceof StartError) {
      (error.isOnStderr ? printError : print)(error.message);
    } else {
      throw error;
    }
    return { code: 1 };
  }
}
