// Restarts one member at a time. While it is stopped, the operator's command may run on its host, and the host may reboot.
import { commandLine, outputLine, type Report, sentence } from "@etcd-ts/cli";
import type { MemberView, View } from "../../../agent/view.ts";
import { reexamine, warningsAbout } from "../../../hosts/examine.ts";
import { linesOf } from "../../../hosts/execute.ts";
import { LOCK } from "../../../hosts/lock.ts";
import { type Machine, parseOperand } from "../../../hosts/machine.ts";
import { checkObstacles } from "../../../hosts/obstacles.ts";
import { isThisMachine, reboot, requireSafeReboot } from "../../../hosts/reboot.ts";
import type { Release } from "../../../hosts/runner.ts";
import type { Outcome, Session } from "../../../hosts/session.ts";
import type { Change } from "../../../hosts/settings.ts";
import { shell } from "../../../hosts/network.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import { reloadIfChanged } from "../../../hosts/systemd.ts";
import { connectHosts, type Inventory } from "../common/connect.ts";
import { stopMember } from "../common/stop-start.ts";
import { firstView, type Job, Rolling, type RollingOptions, UNCHANGED } from "./loop.ts";
import { findMemberAgain, obstaclesBeside, requireMembers, requireRestartable } from "./checks.ts";
import { addresses, NO_START, planStart, type StartPlan } from "./start.ts";
import { memberOf } from "../common/members.ts";

const INDENT = { lead: "  " };
const EXIT = "etcd-ts-exit-code";
/**
 * The lock waits for a command that has outlived a lost connection. ssh would take the code 255 for its own.
 * The second `cat` takes the output after such a loss. `$3` may name a drop-in, which then keeps the unit from
 * starting during the command.
 */
export const RUN = `{ [ -z "$3" ] || { mkdir -p "\${3%/*}" && printf '[Unit]\\nConditionPathExists=!/\\n' >"$3" && systemctl daemon-reload; }
flock -n "$1" true || echo 'Waiting for the --run command of an earlier run, which is still running'
flock -o "$1" sh -c "$2" </dev/null 2>&1
code=$?
[ -z "$3" ] || { rm -f "$3"; systemctl daemon-reload; }
printf '\\n%s %s\\n' ${EXIT} $code; } | { cat || cat >/dev/null; }`;

export interface RestartOptions extends RollingOptions {
  /** For a shell; empty if there is none. */
  readonly run: string;
  readonly reboots: boolean;
  readonly keepsCopy: boolean;
}

const releaseText = (version: string | undefined, release: Release | undefined): string | undefined =>
  release?.own && release.version === version ? `etcd-ts ${release.own}` : version && `etcd ${version}`;

const changeLine = ({ setting, before = "not set", after = "not set" }: Change, note = ""): Report =>
  sentence(`${setting}: ${before} -> ${after}${note}`, INDENT);

/** What the file had at etcd's start is gone. */
const isConfigEdited = ({ running }: Machine): boolean =>
  (running?.found.configChangedMs ?? 0) > (running?.found.startedMs ?? Number.POSITIVE_INFINITY);

/** Returns what the next start would change for a running member. */
const pendingSettings = ({ settings, running }: Machine): Change[] =>
  running && settings.isKnown ? settings.changesSince(running) : [];

function pendingReport(machine: Machine, member: MemberView | undefined): Report {
  const next = machine.release;
  const version = member?.status?.version;
  const isOther = next !== undefined && version !== undefined && next.version !== version;
  const lines = [
    ...(isOther
      ? [changeLine({ setting: "release", before: `etcd ${version}`, after: releaseText(next.version, next) })]
      : []),
    ...(!isOther && machine.running?.found.isReplaced ? [sentence("the program has been replaced", INDENT)] : []),
    ...(isConfigEdited(machine) ? [sentence(`${machine.settings.file("config-file")} has been edited`, INDENT)] : []),
    ...(machine.runner.unit.needsReload
      ? [sentence(`the unit ${machine.runner.unit.name} has been edited`, INDENT)]
      : []),
    ...pendingSettings(machine).map((change) => changeLine(change)),
  ];
  return lines.length > 0 && [sentence("Changes that this restart will apply:", INDENT), lines];
}

async function runCommand(
  session: Session,
  { address, host, runner, settings }: Machine,
  command: string,
): Promise<void> {
  session.say(sentence(`Running the command on ${address}`));
  let shown = 0;
  const show = (output: string): void => {
    const lines = linesOf(output.slice(0, output.lastIndexOf("\n") + 1)).filter((line) => !line.startsWith(EXIT));
    // A progress line is overwritten after each carriage return, so only its last state is shown.
    session.say(lines.slice(shown).map((line) => outputLine(line.trimEnd().split("\r").at(-1) ?? "")));
    shown = lines.length;
  };
  // The command may remove that setting, or be the upgrade of a package, which starts etcd with it.
  const hold = settings.isOn("force-new-cluster")
    ? `/run/systemd/system/${runner.unit.name}.service.d/etcd-ts.conf`
    : "";
  const { stdout } = await host.run(shell(RUN, `${LOCK}.run`, command, hold), [], show);
  const code = linesOf(stdout).at(-1)?.replace(`${EXIT} `, "");
  if (code !== "0") throw new HostError(`the command has failed on ${address}, with the exit code ${code}`);
}

/** etcd ignores a variable or a key that it does not know, and only its help tells which those are. */
async function unknownAmong({ host, settings }: Machine, changes: readonly Change[]): Promise<string[]> {
  const added = changes.filter(({ before }) => before === undefined).map(({ setting }) => setting);
  if (added.length === 0 || !settings.found.isEtcd || !settings.isKnown) return [];
  const { stdout, stderr } = await host.run(["timeout", "20", settings.found.program, "--help"]);
  const listed = [...(stdout + stderr).matchAll(/--([\w-]+)/g)].map(([, name]) => name);
  return listed.includes("data-dir") ? added.filter((name) => !listed.includes(name)) : [];
}

function restartJob(session: Session, { machines, access }: Inventory, options: RestartOptions): Job<Machine> {
  const { run, reboots, invocation } = options;
  const note = machines.find(({ runner }) => runner.notes)?.runner.notes?.reboot;
  let mayHaveChanges = false;

  /** The command may be the fix for the next start, so this check comes after it. */
  async function change(before: Machine, view: View): Promise<Machine> {
    await runCommand(session, before, run);
    await session.renewTools(before);
    await reloadIfChanged(before.host, before.runner.unit.name);
    const machine = await findMemberAgain(before);
    const member = memberOf(view, before);
    session.say(checkObstacles(await obstaclesBeside(view, machine), "stopped"));

    access.noteSettings(machine, member?.clientUrls ?? before.settings.list("advertise-client-urls"));
    // The command may have started etcd, and made further changes afterwards.
    const isOutdated =
      pendingSettings(machine).length > 0 || isConfigEdited(machine) || machine.running?.found.isReplaced;
    if (machine.data.isRunning && (isOutdated || reboots)) await stopMember(session, machine);
    return machine;
  }

  return {
    participle: reboots ? "rebooted" : "restarted",
    ...(reboots && {
      notice: `Each host reboots, which stops all its programs, and not only etcd. ${note ? `${note} ` : ""}`,
    }),
    describe: pendingReport,
    require: async () => (reboots ? requireSafeReboot(machines, (hosts) => invocation.with({ hosts })) : undefined),
    beforeStop: run === "" ? requireRestartable : async () => undefined,
    afterFailure: run === "" ? "start" : "leave stopped",
    remark: () =>
      run === "" || mayHaveChanges ? "" : " The command has changed neither a release nor a setting of etcd.",

    async whileStopped(earlier, view) {
      const machine = run === "" ? earlier : await change(earlier, view);
      if (reboots && !session.signal.aborted) await reboot(session, machine);
      return { work: earlier, machine };
    },

    async conclude(earlier, { machine: stopped, before, after }) {
      const machine = await reexamine(stopped);
      const settings = machine.running?.changesSince(earlier.running ?? earlier.settings) ?? [];
      const former = earlier.running?.found.isReplaced ? undefined : earlier.release;
      const release = {
        setting: "release",
        before: releaseText(before?.status?.version ?? former?.version, former),
        after: releaseText(after.status?.version, machine.release),
      };
      const changes = [
        ...(release.before !== undefined && release.before !== release.after ? [release] : []),
        ...settings,
      ];
      // A member tells only the version of etcd that it acts as, which two releases of etcd-ts may share.
      const isReleaseKnown = machine.release !== undefined;
      mayHaveChanges ||= changes.length > 0 || !isReleaseKnown;
      const unknown = await unknownAmong(machine, settings);

      const isKnown = earlier.running !== undefined && !isConfigEdited(earlier);
      const verdict =
        changes.length > 0
          ? "Changes:"
          : `Its ${isReleaseKnown ? "release" : "version of etcd"} and its settings are as ${isKnown ? "before" : "on its disk before the stop"}.`;
      const text = [
        sentence(`${machine.address} is healthy again. ${verdict}`),
        changes.map((change) =>
          changeLine(change, unknown.includes(change.setting) ? ", but etcd --help lists no such setting" : ""),
        ),
        changes.length === 0 && warningsAbout(machine).map((each) => sentence(`Warning: ${each}`, INDENT)),
      ];
      return { text, json: { changes: changes.map((change) => ({ ...change })) } };
    },
  };
}

/** The start may also have to stop and to copy members that run on further hosts. It then takes those hosts too. */
async function withStart(
  session: Session,
  inventory: Inventory,
  options: RestartOptions,
): Promise<{ readonly inventory: Inventory; readonly view: View; readonly start: StartPlan }> {
  const { machines, access } = inventory;
  const { run, reboots, invocation } = options;
  const view = await firstView(session, inventory);
  if (view.leader !== undefined && machines.every(({ data }) => data.isRunning))
    return { inventory, view, start: NO_START };
  // A mistyped host is no outage.
  if (!machines.some(({ data }) => data.member)) requireMembers(view, machines, access);

  const start = await planStart(session, inventory, { ...options, mayRepair: run !== "" }, view);
  if (start.unlisted.length === 0) return { inventory, view, start };
  const all = [...machines, ...start.unlisted];
  const fact = `the start must also stop etcd on ${addresses(start.unlisted)}`;
  if (run !== "" || reboots)
    throw new HostError(fact, sentence("To take those hosts too, run:"), commandLine(invocation.with({ hosts: all })));

  session.say(sentence(`Without a leader, ${fact}.`));
  const operands = start.unlisted.map(({ text, isUnverified = false }) => ({
    ...parseOperand(text, ""),
    isUnverified,
  }));
  const more = await connectHosts(session, { ...options, operands, unit: undefined }, { isDown: true });
  const extended = [...machines, ...more.machines];
  return withStart(session, { machines: extended, access }, { ...options, operands: extended });
}

export async function restartCluster(session: Session, options: RestartOptions): Promise<Outcome> {
  session.stateOnFailure = UNCHANGED;
  const listed = await connectHosts(session, options, { asksAllMembers: true });
  if (options.run !== "" && (await onAll(listed.machines, isThisMachine)).includes(true)) session.readOwnFiles();
  const { inventory, view, start } = await withStart(session, listed, options);
  return new Rolling(session, inventory, restartJob(session, inventory, options), options).run(view, start);
}
