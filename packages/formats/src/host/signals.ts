/** Go ignores these. Node would open its debugger at the first, which has no login, and end at the others. */
const IGNORED = ["SIGUSR1", "SIGUSR2", "SIGALRM"] as const;

/** Node opens the debugger some time after the signal. A short command has ended by then, and saves the check. */
const DEBUGGER_CHECK_MS = 250;
/** Editors open the debugger from a module that they preload. */
const DEBUGGER_OPTION = /(?:^|\s)(?:--inspect(?:-brk|-wait)?|--require|--import|-r)(?:[=\s]|$)/;

/** Closes a debugger that a signal has opened while Node was still loading the program. */
function closeUnwantedDebugger(): void {
  const options = [...process.execArgv, process.env["NODE_OPTIONS"]].join(" ");
  if (!process.features.inspector || DEBUGGER_OPTION.test(options)) return;
  const inspector = process.getBuiltinModule("node:inspector");
  if (inspector.url() !== undefined) inspector.close();
}

/** Ignores the signals that etcd ignores. Only a program's entry point may call this: a library does not own them. */
export function ignoreUnusedSignals(): void {
  if (process.platform === "win32") return;
  for (const name of IGNORED) process.on(name, () => {});
  if (process.versions["bun"] === undefined) setTimeout(closeUnwantedDebugger, DEBUGGER_CHECK_MS).unref();
}
