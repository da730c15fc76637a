// Asks systemd about units, and stops and starts them.
import type { Account } from "../agent/tls.ts";
import { linesOf } from "./execute.ts";
import { type Host, shell } from "./network.ts";

/** systemd stops these together with a unit, and does not start them with it. */
const STOPPED_WITH = ["RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo"];
/** These start the unit whenever they restart, or when their time has come. */
const STARTING = ["WantedBy", "UpheldBy", "TriggeredBy"];

const OWN_ROOT = ["RootDirectory", "RootImage", "BindPaths", "BindReadOnlyPaths"];
const PREPARING = ["ExecStartPre", "RuntimeDirectory"];
const STATE = ["Id", "LoadState", "ActiveState", "SubState", "UnitFileState", "Job", "NRestarts", "NeedDaemonReload"];
const ACCOUNT = ["User", "Group", "SupplementaryGroups", "DynamicUser", "AmbientCapabilities"];
const PROCESS = ["Type", "RemainAfterExit", "MainPID", "WorkingDirectory", "ExecStart"];
const VARIABLES = ["Environment", "EnvironmentFiles", "UnsetEnvironment"];
const EXIT = ["Result", "ExecMainCode", "ExecMainStatus", "MemoryMax"];
const FILES = ["FragmentPath", "DropInPaths"];
const PROPERTIES = [
  STATE,
  EXIT,
  FILES,
  ACCOUNT,
  PROCESS,
  VARIABLES,
  OWN_ROOT,
  PREPARING,
  STOPPED_WITH,
  STARTING,
].flat();

export interface Kill {
  readonly signal: number;
  readonly isOutOfMemory: boolean;
  /** In bytes; undefined if it has no limit. */
  readonly memoryMax: number | undefined;
}

export interface Unit {
  /** Without `.service`. */
  readonly name: string;
  readonly isLoaded: boolean;
  /** Set if systemd has rejected its files, as with `bad-setting`. */
  readonly fault: string | undefined;
  /** A failing service between two attempts counts too. */
  readonly isRunning: boolean;
  readonly isActive: boolean;
  readonly isEnabled: boolean;
  /** It runs to its end, or a timer starts it. */
  readonly isJob: boolean;
  /** Its last start has ended, and none is waiting. */
  readonly hasExited: boolean;
  /** Since it was last started by hand. */
  readonly restarts: number;
  /** Set if a signal has ended its last start, other than at a stop. */
  readonly kill: Kill | undefined;
  /** Its files, or those of any other unit, have changed since systemd has read them. */
  readonly needsReload: boolean;
  readonly files: readonly string[];
  /** 0 if it has none. */
  readonly mainPid: number;
  readonly user: string;
  /** Undefined if it may read any file, or if its user exists only while it runs. */
  readonly account: Account | undefined;
  readonly workingDirectory: string;
  /** Its paths are not those of the host. */
  readonly hasOwnRoot: boolean;
  /** Files may come into being only when it starts. */
  readonly preparesFiles: boolean;
  readonly execStart: string;
  /** As systemd prints it: assignments, with spaces between them. */
  readonly environment: string;
  /** Later ones override earlier ones, and all override `environment`. */
  readonly environmentFiles: readonly string[];
  /** Names or whole assignments, which are removed last. */
  readonly unsetEnvironment: string;
  readonly stoppedWith: readonly string[];
  readonly startedBy: readonly string[];
}

const shortName = (unit: string): string => unit.replace(/\.service$/, "");

export async function showUnit(host: Host, name: string): Promise<Unit> {
  const words = ["systemctl", "show", `--property=${PROPERTIES.join()}`, "--", name];
  const lines = linesOf((await host.must(words, `cannot ask systemd about ${name}`)).stdout);
  const value = (property: string): string =>
    lines.find((line) => line.startsWith(`${property}=`))?.slice(property.length + 1) ?? "";
  // systemd quotes a name that has an escape, such as that of a mount.
  const unquoted = (unit: string): string => unit.replace(/^"(.*)"$/, (_, inner) => inner.replaceAll("\\\\", "\\"));
  const units = (properties: readonly string[]): string[] =>
    properties.flatMap((property) => value(property).split(" ").filter(Boolean).map(unquoted));

  const state = value("ActiveState");
  const isRunning = state !== "inactive" && state !== "failed";
  const isSet = (property: string): boolean => value(property) !== "";
  const isRestricted =
    isSet("User") && value("DynamicUser") !== "yes" && !value("AmbientCapabilities").includes("cap_dac");
  const isOneshot = value("Type") === "oneshot" && value("RemainAfterExit") !== "yes";
  const groups = `${value("Group")} ${value("SupplementaryGroups")}`.split(" ").filter(Boolean);
  // These are the codes CLD_KILLED and CLD_DUMPED.
  const isKilled = /^[23]$/.test(value("ExecMainCode")) && value("Result") !== "success";
  const isOutOfMemory = value("Result") === "oom-kill";
  const kill = {
    signal: Number(value("ExecMainStatus")),
    isOutOfMemory,
    memoryMax: Number(value("MemoryMax")) || undefined,
  };
  return {
    name: shortName(value("Id") || name),
    isLoaded: value("LoadState") === "loaded",
    fault: /^(?:loaded|not-found|masked|)$/.test(value("LoadState")) ? undefined : value("LoadState"),
    isRunning,
    isActive: state === "active",
    isEnabled: !["disabled", "linked"].includes(value("UnitFileState")),
    isJob: isOneshot || value("TriggeredBy").includes(".timer"),
    hasExited: isRunning ? value("SubState").startsWith("auto-restart") : !isSet("Job"),
    restarts: Number(value("NRestarts")),
    kill: isKilled || isOutOfMemory ? kill : undefined,
    files: units(FILES),
    needsReload: value("NeedDaemonReload") === "yes",
    mainPid: Number(value("MainPID")),
    user: value("User"),
    account: isRestricted ? { user: value("User"), groups } : undefined,
    workingDirectory: value("WorkingDirectory").replace(/^[!-]/, ""),
    hasOwnRoot: OWN_ROOT.some(isSet),
    preparesFiles: PREPARING.some(isSet),
    execStart: value("ExecStart"),
    environment: value("Environment"),
    environmentFiles: lines.flatMap((line) => /^EnvironmentFiles=(.+) \(ignore_errors=/.exec(line)?.[1] ?? []),
    unsetEnvironment: value("UnsetEnvironment"),
    stoppedWith: units(STOPPED_WITH).map(shortName),
    // A target, such as multi-user.target, never restarts.
    startedBy: units(STARTING)
      .filter((unit) => unit.endsWith(".service") || unit.endsWith(".timer"))
      .map(shortName),
  };
}

/** Returns the services whose names match a pattern, also the stopped ones that systemd has loaded. */
export async function listServices(host: Host, pattern: string): Promise<Unit[]> {
  const flags = ["--all", "--plain", "--no-legend", "--full", "--type=service"];
  const { stdout } = await host.must(
    ["systemctl", "list-units", ...flags, "--", pattern],
    "cannot list systemd's units",
  );
  const units: Unit[] = [];
  for (const line of linesOf(stdout)) units.push(await showUnit(host, /\S+\.service/.exec(line)?.[0] ?? line));
  return units.filter(({ isLoaded }) => isLoaded);
}

/**
 * Returns the running units that depend on these, also through others.
 * @param kind `stopped`: only those that systemd stops with them. `all`: also those that would start them again.
 */
export async function dependentsOf(host: Host, units: readonly Unit[], kind: "stopped" | "all"): Promise<Unit[]> {
  const found = [...units];
  const seen = new Set(units.map(({ name }) => name));
  // The loop also visits the units that it appends.
  for (const { stoppedWith, startedBy } of found) {
    for (const name of kind === "all" ? [...stoppedWith, ...startedBy] : stoppedWith) {
      if (seen.has(name)) continue;
      seen.add(name);
      found.push(await showUnit(host, name));
    }
  }
  return found.slice(units.length).filter(({ isRunning }) => isRunning);
}

export async function journalOf(host: Host, { name }: Unit, ...flags: string[]): Promise<string> {
  return (await host.run(["journalctl", `--unit=${name}`, ...flags, "--lines=500", "--output=cat", "--no-pager"]))
    .stdout;
}

export const namesOf = (units: readonly Unit[]): string[] => units.map(({ name }) => name);

export async function stopUnits(host: Host, names: readonly string[]): Promise<void> {
  if (names.length > 0) await host.must(["systemctl", "stop", "--", ...names], `cannot stop ${names.join(", ")}`);
}

/** systemd writes the output of its generators anew at each reload, so that shows the time of the last one. */
const CHANGED_FILES = `for reloaded in /run/systemd/generator*; do break; done
for file in /etc/systemd/system/"$1".service* /run/systemd/system/"$1".service*; do [ ! -e "$file" ] || set -- "$@" "$file"; done
shift; [ $# != 0 ] && find -H "$@" -cnewer "$reloaded"`;

/** Returns false only if systemd is seen to have the unit's files as they are now. */
export async function mayBeEdited(host: Host, { name, needsReload, files }: Unit): Promise<boolean> {
  if (!needsReload) return false;
  const { code, stdout } = await host.run(shell(CHANGED_FILES, name, ...files));
  return code !== 0 || stdout !== "";
}

/** Otherwise the next start would ignore an edit, and the next boot would not. */
export async function reloadIfChanged(host: Host, name: string): Promise<void> {
  if ((await showUnit(host, name)).needsReload)
    await host.must(["systemctl", "daemon-reload"], "cannot reload systemd");
}

/** Does not wait, because etcd's unit is ready only when it has a quorum. */
export async function startUnits(host: Host, names: readonly string[]): Promise<void> {
  await host.run(["systemctl", "reset-failed", "--", ...names]);
  await host.must(["systemctl", "start", "--no-block", "--", ...names], `cannot start ${names.join(", ")}`);
}

/** Returns those of the units that are not active. */
export async function inactiveOf(host: Host, names: readonly string[]): Promise<string[]> {
  const inactive: string[] = [];
  for (const name of names) if (!(await showUnit(host, name)).isActive) inactive.push(name);
  return inactive;
}
