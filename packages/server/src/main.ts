/**
 * The `etcd` program: starts a member from arguments, environment and configuration file, and stops it on signals.
 *
 * Exit codes: 0 after removal from the cluster; 1 for an invalid configuration, a failed start or a fatal error; 2 for
 * an invalid command line or log level; 143 after SIGTERM and 130 after SIGINT, because the process re-raises the
 * signal once everything is closed (as PID 1, it exits with 0 instead, or with 2 during startup).
 * SIGHUP only ends a process that is attached to a terminal.
 */
import { readdirSync, statSync } from "node:fs";
import { isatty } from "node:tty";
import { ignoreUnusedSignals, ownAddresses } from "@etcd-ts/formats/host";
import { hideSecretArguments, hideSecretsOfProcess } from "@etcd-ts/formats/secrets";
import type { RunningEtcd } from "./boot.ts";
import {
  adoptDefaultHost,
  buildConfig,
  dataDirOf,
  readConfigFile,
  resolveFlags,
  UNSET_ADVERTISE,
  validate,
  envName,
  flagsText,
  USAGE,
  applyEnvironment,
  ConfigError,
  type FlagSet,
  parseArguments,
  SetupError,
  UsageError,
} from "./config/index.ts";
import type { RepairNeededError } from "./etcdserver/index.ts";
import { systemClock } from "./lib/clock.ts";
import { DamageError } from "./lib/damage.ts";
import { serveFailpoints } from "./lib/failpoint-control.ts";
import { fileErrorText, lmdbErrorText } from "./lib/go-errors.ts";
import type { Logger } from "./lib/log.ts";
import { softLimit } from "./lib/process-limits.ts";
import { systemRandom } from "./lib/random.ts";
import { tuneCollector } from "./lib/scheduling/collector.ts";
import { StartError } from "./lib/start-error.ts";
import { ETCD_VERSION, OWN_VERSION } from "./lib/version.ts";
import { openLogger, stderrLogger, type ZapLogger } from "./log-output.ts";

/** etcd refuses to start if the open-file limit is at or below this value. */
const RESERVED_FILES = 150;

const goArch: Readonly<Record<string, string>> = { x64: "amd64", ia32: "386" };

function printVersion(): void {
  const lines = [
    `etcd Version: ${ETCD_VERSION}`,
    `Git SHA: etcd-ts-${OWN_VERSION}`,
    `Go Version: node${process.versions.node}`,
    `Go OS/Arch: ${process.platform}/${goArch[process.arch] ?? process.arch}`,
  ];
  if (process.stdout.isTTY) lines.push(`etcd-ts Version: ${OWN_VERSION}`);
  process.stdout.write(`${lines.join("\n")}\n`);
}

/**
 * Collects flags by etcd's precedence. Messages about the environment are logged at once, as the configured logger does
 * not exist yet. `file` is the path of the config file, or empty.
 */
async function collectFlags(args: readonly string[], logger: ZapLogger): Promise<{ flags: FlagSet; file: string }> {
  const { flags, isHelp, rest } = parseArguments(args);
  if (isHelp) {
    process.stderr.write(USAGE);
    process.stdout.write(flagsText());
    process.exit(0);
  }
  if (rest.length > 0) throw new ConfigError(`'${rest[0]}' is not a valid flag`);
  if (flags.bool("version")) {
    printVersion();
    process.exit(0);
  }
  const file = flags.text("config-file") || process.env[envName("config-file")] || "";
  if (file !== "") return { flags: await readConfigFile(file, (...line) => logger.warn(...line)), file };
  applyEnvironment(flags, process.env, (level, message, fields) => {
    logger[level](message, fields);
    if (level === "fatal") process.exit(1);
  });
  for (const side of ["read", "write"]) {
    if (flags.number(`raft-${side}-timeout`) < 5000) logger.info(`raft-${side}-timeout increased to minimum value: 5s`);
  }
  return { flags, file };
}

/** Returns the kind of data directory, judged by its top-level entries. */
function identifyDataDir(dataDir: string, logger: ZapLogger): "member" | "proxy" | "empty" {
  let names: string[];
  try {
    names = readdirSync(dataDir);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return "empty";
    const operation = statSync(dataDir, { throwIfNoEntry: false })?.isFile() ? "readdirent" : "open";
    logger.fatal("failed to list data directory", { dir: dataDir, error: fileErrorText(operation, dataDir, error) });
    process.exit(1);
  }
  for (const name of names) {
    if (name !== "member" && name !== "proxy") {
      logger.warn("found invalid file under data directory", { filename: name, "data-dir": dataDir });
    }
  }
  if (names.includes("member") && names.includes("proxy")) {
    logger.fatal("invalid datadir; both member and proxy directories exist");
    process.exit(1);
  }
  return names.includes("member") ? "member" : names.includes("proxy") ? "proxy" : "empty";
}

/** Returns an address of this machine that others can reach. */
function ownAddress(): string | undefined {
  return ownAddresses().find((each) => each.family === "IPv4" && !each.internal)?.address;
}

/** Returns the validated flags and the configured logger. */
async function configure(argv: readonly string[]): Promise<{ flags: FlagSet; logger: ZapLogger }> {
  let logger = stderrLogger("info", systemClock);
  try {
    const { flags, file } = await collectFlags(argv.slice(1), logger);
    resolveFlags(flags);
    logger = openLogger(flags, systemClock);
    validate(flags, (message) => logger.warn(message));
    if (file !== "") {
      logger.info(
        "loaded server configuration, other configuration command line flags and environment variables will be ignored if provided",
        { path: file },
      );
    }
    logger.info("Running: ", { args: hideSecretArguments(argv) });
    return { flags, logger };
  } catch (error) {
    if (error instanceof UsageError) {
      process.stderr.write(`${error.message}\n${USAGE}`);
      process.exit(2);
    }
    if (error instanceof SetupError) {
      process.stderr.write(`${error.message}\n`);
      process.exit(error.exitCode);
    }
    logger.info("Running: ", { args: hideSecretArguments(argv) });
    logger.warn("failed to verify flags", { error });
    if ((error as Error).message === UNSET_ADVERTISE) logger.warn("advertise client URLs are not set", { error });
    process.exit(1);
  }
}

/** Notifies systemd that the service is ready, if `NOTIFY_SOCKET` is set. */
function notifyInitDaemon(logger: Logger): void {
  logger.info("notifying init daemon");
  const address = process.env["NOTIFY_SOCKET"];
  if (!address) {
    logger.info("successfully notified init daemon");
    return;
  }
  import("./notify.ts")
    .then(({ notifyReady }) => notifyReady(address, logger))
    .then(
      () => logger.info("successfully notified init daemon"),
      (error: unknown) => logger.error("failed to notify systemd for readiness", { error }),
    );
}

const signalNames = { SIGTERM: "terminated", SIGINT: "interrupt" } as const;

/**
 * Ignores SIGHUP unless the process is attached to a terminal. Node resets the signal handling inherited from its
 * parent, so a server started with `nohup` would otherwise end with its terminal. `nohup` redirects all three standard
 * streams, so none of them is a terminal then.
 */
function ignoreHangupWithoutTerminal(): void {
  if (![0, 1, 2].some((fd) => isatty(fd))) process.on("SIGHUP", () => {});
}

/** Runs `etcd gateway ...` or `etcd grpc-proxy ...` until a signal ends the process, or exits with a code. */
async function runProxyCommand(argv: readonly string[]): Promise<void> {
  const { runGateway, systemGatewayNames } = await import("./proxy/index.ts");
  const deps = {
    argv: hideSecretArguments(argv),
    clock: systemClock,
    random: systemRandom,
    names: systemGatewayNames,
    print: (text: string) => process.stdout.write(text),
    printError: (text: string) => process.stderr.write(text),
    logger: (level: "debug" | "info") => stderrLogger(level, systemClock),
    ready: notifyInitDaemon,
    onFatal: (error: unknown) => {
      process.stderr.write(`etcd: ${(error as Error).stack}\n`);
      process.exit(1);
    },
  };
  const args = argv.slice(2);
  const outcome =
    argv[1] === "gateway"
      ? await runGateway(args, deps)
      : await (await import("./proxy/grpc/index.ts")).runGrpcProxy(args, deps);
  if ("code" in outcome) process.exit(outcome.code);
}

async function run(argv: readonly string[]): Promise<void> {
  ignoreUnusedSignals();
  ignoreHangupWithoutTerminal();
  if (argv[1] === "gateway" || argv[1] === "grpc-proxy") return runProxyCommand(argv);
  const { flags, logger } = await configure(argv);
  const host = adoptDefaultHost(flags, ownAddress);
  if (host !== undefined) logger.info("detected default host for advertise", { host });
  const dataDir = dataDirOf(flags);
  if (flags.text("data-dir") === "") logger.warn("'data-dir' was empty; using default", { "data-dir": dataDir });
  const onFatal = (error: unknown): never => {
    logger.fatal("unrecoverable internal error; exiting to protect the data", {
      error,
      stack: (error as Error).stack ?? "",
    });
    process.exit(1);
  };
  process.on("uncaughtException", onFatal);
  process.on("unhandledRejection", onFatal);

  const dirType = identifyDataDir(dataDir, logger);
  if (dirType !== "empty") {
    logger.info("server has been already initialized", { "data-dir": dataDir, "dir-type": dirType });
  }
  checkFileLimit(logger);
  const signals = ["SIGTERM", "SIGINT"] as const;
  const quit = () => process.exit(2);
  // Signals without a handler do not end the first process of a container.
  if (process.pid === 1) for (const signal of signals) process.on(signal, quit);
  const start = async (repair?: RepairNeededError): Promise<RunningEtcd> => {
    if (repair) logger.warn("starting again to repair the database");
    try {
      const config = buildConfig(flags, dirType === "member" || repair !== undefined);
      for (const { flag, reason } of config.withoutEffect)
        logger.info("flag is accepted but has no effect", { flag, reason });
      const { startEtcd } = await import("./boot.ts").catch(explainMissingLmdb);
      const knownDamage = repair?.damage;
      return await startEtcd(config, { logger, clock: systemClock, random: systemRandom, onFatal, knownDamage });
    } catch (error) {
      // The member was removed from the cluster while it was down. This has been logged, and there is nothing left to do.
      if (isRemoval(error)) process.exit(0);
      if (isRepairNeeded(error)) return start(error);
      if (dirType === "empty") logger.warn("failed to start etcd", { error });
      return exitWithFailure(logger, "discovery failed", error);
    }
  };
  let running = await start();
  tuneCollector(systemClock);

  let isStopping = false;
  for (const signal of signals) {
    process.off(signal, quit);
    process.on(signal, () => {
      if (isStopping) return;
      isStopping = true;
      logger.info("received signal; shutting down", { signal: signalNames[signal] });
      running.stop().then(() => {
        logger.close();
        // Signals without a handler do not end the first process of a container.
        if (process.pid === 1) process.exit(0);
        process.removeAllListeners(signal);
        process.kill(process.pid, signal);
      }, onFatal);
    });
  }
  notifyInitDaemon(logger);
  // A parent Node process may wait for this message: pm2 with wait_ready, or startEtcd() of the package etcd-ts.
  process.send?.("ready", () => {});
  let stopError = await running.server.stopped;
  while (!isStopping && isRepairNeeded(stopError)) {
    await running.stop();
    if (isStopping) return;
    running = await start(stopError);
    stopError = await running.server.stopped;
  }
  if (isStopping) return;
  // The member stopped by itself, which is expected after its removal from the cluster.
  await running.stop();
  if (stopError && !isRemoval(stopError)) exitWithFailure(logger, "listener failed", stopError);
  process.exit(0);
}

/** Logs why the member exits. An unsupported downgrade has its own message. */
function exitWithFailure(logger: ZapLogger, message: string, error: unknown): never {
  if (error instanceof Error && error.name === "InvalidDowngradeError" && "fields" in error) {
    logger.fatal(error.message, error.fields as Record<string, unknown>);
  } else {
    const fields = error instanceof DamageError ? { error, damage: error.detail } : { error };
    logger.fatal(error instanceof StartError ? error.logMessage : message, fields);
  }
  process.exit(1);
}

const isRepairNeeded = (error: unknown): error is RepairNeededError =>
  error instanceof Error && error.name === "RepairNeededError";

function isRemoval(error: unknown): boolean {
  return error instanceof Error && error.name === "MemberRemovedError";
}

/** Rethrows the error of an import. Replaces lmdb's long error about its native module with instructions. */
function explainMissingLmdb(error: Error): never {
  const text = lmdbErrorText(error);
  throw text === undefined ? error : new Error(text);
}

/** Refuses to start with too few file descriptors. Without /proc, nothing is checked. */
function checkFileLimit(logger: ZapLogger): void {
  const limit = softLimit("Max open files");
  if (limit <= RESERVED_FILES) {
    logger.fatal("file descriptor limit of etcd process is too low; please set higher", {
      limit,
      "recommended-limit": RESERVED_FILES,
    });
    process.exit(1);
  }
}

hideSecretsOfProcess();
serveFailpoints();
run([process.argv[1] ?? "etcd", ...process.argv.slice(2)]).catch((error: unknown) => {
  process.stderr.write(`etcd: ${(error as Error).message}\n`);
  process.exit(1);
});
