// Finds out why a cluster is down, from its hosts. It changes nothing, and ends with one next step.
import { blankLine, renderReport, sentence, shellCommand, warning } from "@etcd-ts/cli";
import { ClusterAccess } from "../../hosts/cluster-access.ts";
import { examine, warningsAbout } from "../../hosts/examine.ts";
import { freeBytesOn } from "../../hosts/free-space.ts";
import { kubeadmRunner } from "../../hosts/kubeadm.ts";
import { type Machine, requireUnit } from "../../hosts/machine.ts";
import type { Host } from "../../hosts/network.ts";
import type { Logins, Outcome, Reached, Session, Unreached } from "../../hosts/session.ts";
import { HostError, onAll, orHostError } from "../../hosts/steps.ts";
import { showUnit } from "../../hosts/systemd.ts";
import { systemdRunner } from "../../hosts/systemd-runner.ts";
import type { Tools } from "../../hosts/tools.ts";
import type { HostOptions } from "./common/connect.ts";
import { lackOfRoom, RESTART_OTHERS } from "./common/data-copy.ts";
import { type Cause, causeOf, exitCauses, findCauses, fullDisk, withoutRepetitions } from "./diagnosis/causes.ts";
import { type Diagnosis, diagnose } from "./diagnosis/diagnose.ts";
import { hasAnyStarted } from "./diagnosis/examine.ts";
import { type HostState, isRunning, machinesOf, type Outage } from "./diagnosis/facts.ts";
import { doctorCommand, nextStep, type Step, type StepContext, step, stepReport } from "./diagnosis/next-step.ts";
import { examineWithPeers } from "./diagnosis/peers.ts";
import { addressesOf, hostsTable, type Row, rowOf } from "./diagnosis/report.ts";
import { COPY, WORK } from "./job/snapshot-copy.ts";

const USUAL_DATA_DIR = "/var/lib/etcd";
/** A smaller difference may be the time that the call has taken. */
const CLOCK_DIFFERENCE_MS = 60_000;

interface Finding {
  readonly row: Row;
  readonly causes: readonly Cause[];
}

/** Needs nothing on the host but its shell. */
async function withoutTools({ operand, host }: Reached, unitName: string | undefined): Promise<Finding> {
  const { address } = operand;
  const dataDir = operand.dataDir || USUAL_DATA_DIR;
  const [unit, kubelet] = await Promise.all([showUnit(host, unitName ?? "etcd"), showUnit(host, "kubelet")]);
  const runner = !unit.isLoaded && kubelet.isLoaded ? kubeadmRunner(kubelet) : systemdRunner(unit);
  const exits = unit.isActive ? [] : exitCauses(address, await runner.lastLog(host), unit);
  const state = !unit.isLoaded ? "unknown" : unit.isActive ? "runs" : "stopped";
  return {
    row: { host: address, state, freeBytes: await freeBytesOn(host, dataDir) },
    causes: [...(await fullDisk(host, dataDir)), ...exits],
  };
}

/** What a repeated examination keeps, so that it neither uploads the tools nor asks for a password again. */
interface Kept {
  readonly tools: Map<Host, Promise<Tools[]>>;
  access?: ClusterAccess;
  /** The hosts on whose answers the last examination rests. */
  examined: readonly Machine[];
}

async function examineHost(
  session: Session,
  { operand, host }: Reached,
  unit: string | undefined,
  kept: Kept,
): Promise<Machine> {
  const [tools] = await kept.tools.getOrInsertComputed(host, () => session.provideTools([host]));
  const machine = await examine(operand, { host, tools: tools! }, unit);
  if (machine.dataDir === "" && machine.runner.unit.isLoaded) requireUnit(machine);
  return machine;
}

async function warningsOn(host: HostState): Promise<string[]> {
  const { machine } = host;
  const { unit, source } = machine.runner;
  const beforeMs = Date.now();
  const hostMs = 1000 * Number.parseInt((await machine.host.run(["date", "+%s"])).stdout, 10);
  const isClockOff = hostMs < beforeMs - CLOCK_DIFFERENCE_MS || hostMs > Date.now() + CLOCK_DIFFERENCE_MS;
  const timeText = (ms: number): string => new Date(ms).toISOString().replace(/\.\d+/, "");

  const ofUnit = [
    isRunning(host) &&
      unit.restarts > 0 &&
      `systemd has restarted etcd ${unit.restarts} times. \`journalctl -u ${unit.name}\` says why.`,
    unit.needsReload && !host.isUnitEdited && "systemd needs a reload, because another unit has changed.",
  ];
  return [
    ...warningsAbout(machine),
    ...("unit" in source ? ofUnit : []),
    isClockOff && `the clock says ${timeText(hostMs)}, but this machine's says ${timeText(beforeMs)}.`,
  ].filter((text) => typeof text === "string");
}

/** A killed run leaves its record, and a copy of the snapshot, which has all secrets. */
async function leftoverWarnings({ outage, invocation }: StepContext): Promise<string[]> {
  const haveCopies = await onAll(outage.hosts, ({ machine }) => machine.host.succeeds(["test", "-e", COPY]));
  const hosts = outage.hosts.filter(({ record }, i) => record || haveCopies[i]);
  if (hosts.length === 0) return [];
  const command = shellCommand(invocation.with({ command: "unblock", hosts: machinesOf(hosts) }));
  return [
    `a cluster command has left files in ${WORK} on ${addressesOf(hosts)}. Unless it is still running, remove them with \`${command}\`.`,
  ];
}

/** Returns the hosts that lack the disk space for the copy that a start would make. */
async function roomForCopies(diagnosis: Diagnosis): Promise<Cause[]> {
  if (diagnosis.kind !== "start") return [];
  const alternative = diagnosis.cluster.hasLeader ? "" : ` ${RESTART_OTHERS}`;
  const found = await onAll(diagnosis.toCopy, async ({ machine }): Promise<Cause[]> => {
    const fact = await lackOfRoom(machine);
    return fact ? [{ host: machine.address, text: `${fact}.${alternative}`, needs: "disk space" }] : [];
  });
  return found.flat();
}

/** A cause that the operator must fix comes before the step of the diagnosis. */
function stepFor(diagnosis: Diagnosis, causes: readonly Cause[], context: StepContext): Step {
  const needing = (needs: Cause["needs"]): string =>
    [...new Set(causes.filter((cause) => cause.needs === needs).map(({ host }) => host))].join(", ");
  const next = nextStep(diagnosis, context);
  if (diagnosis.kind === "unmounted" || (!needing("disk space") && !needing("fix"))) return next;

  const kind = needing("disk space") ? "make room" : "fix";
  const first =
    kind === "make room"
      ? `Free disk space on ${needing("disk space")}, but delete nothing below \`member\`.`
      : `Fix the causes that are listed for ${needing("fix")}.`;
  // Hosts that could not be examined may change the diagnosis.
  const isComplete = causes.every(
    ({ host, needs }) => !needs || context.outage.hosts.some(({ machine }) => machine.address === host),
  );
  if (diagnosis.kind !== "start" || !isComplete) return step(kind, `${first} Then run:`, doctorCommand(context));
  return { kind, parts: [{ text: `${first} Then:` }, ...next.parts] };
}

async function examineHosts(
  session: Session,
  { reached, unreached }: Logins,
  unit: string | undefined,
  kept: Kept,
): Promise<{ access: ClusterAccess; outage: Outage; failed: (Reached & Unreached)[] }> {
  const examined = await onAll(reached, (each) => orHostError(examineHost(session, each, unit, kept)));
  const machines = examined.flatMap((each) => (each instanceof HostError ? [] : each));
  const failed = reached.flatMap((each, i) =>
    examined[i] instanceof HostError ? { ...each, error: examined[i] } : [],
  );

  const access = kept.access?.for(machines) ?? (await ClusterAccess.open(session, machines));
  kept.access = access;
  kept.examined = machines;
  const outage = await examineWithPeers(session, { machines, access }, [...unreached, ...failed]);
  return { access, outage, failed };
}

async function diagnoseOnce(session: Session, logins: Logins, options: HostOptions, kept: Kept): Promise<Outcome> {
  const { operands, unit, invocation } = options;
  const { unreached } = logins;
  const first = await examineHosts(session, logins, unit, kept);
  const { access, outage, failed } = (await hasAnyStarted(first.outage))
    ? await examineHosts(session, logins, unit, kept)
    : first;
  const diagnosis = diagnose(outage);
  if (["alarm", "remove", "new address"].includes(diagnosis.kind)) await access.chooseRoute();

  const findingOf = async ({ address }: (typeof operands)[number]): Promise<Finding> => {
    const host = outage.hosts.find(({ machine }) => machine.address === address);
    if (host)
      return {
        row: { ...rowOf(host, outage), freeBytes: await freeBytesOn(host.machine.host, host.machine.dataDir) },
        causes: [],
      };
    const without = failed.find(({ operand }) => operand.address === address);
    const { error } = without ?? unreached.find(({ operand }) => operand.address === address)!;
    if (!without)
      return {
        row: { host: address, state: "unreachable" },
        causes: [{ ...causeOf(address, error), needs: undefined }],
      };
    const found = await orHostError(withoutTools(without, unit));
    const { row, causes }: Finding =
      found instanceof HostError ? { row: { host: address, state: "unknown" }, causes: [] } : found;
    // The other hosts need not wait for one that hangs, any more than for one that is unreachable.
    const cause = causeOf(address, error);
    return { row, causes: [session.stallOf(without.host) ? { ...cause, needs: undefined } : cause, ...causes] };
  };
  const peers = machinesOf(outage.hosts).filter(({ address }) => !operands.some((each) => each.address === address));
  const findings = await onAll([...operands, ...peers], findingOf);
  const rows = findings.map(({ row }) => row);
  const all = [
    ...findings.flatMap((each) => each.causes),
    ...(await findCauses(outage)),
    ...(await roomForCopies(diagnosis)),
  ];
  const context = { operands, invocation, outage, access };
  const next = stepFor(diagnosis, all, context);
  const causes = withoutRepetitions(all);

  const ofHosts = await onAll(outage.hosts, async (host) =>
    (await warningsOn(host)).map((text) => ({ text, host: host.machine.address })),
  );
  const warnings = [
    ...[...Map.groupBy(ofHosts.flat(), ({ text }) => text)].map(
      ([text, same]) => `on ${same.map(({ host }) => host).join(", ")}, ${text}`,
    ),
    ...(next.kind === "none" ? await leftoverWarnings(context) : []),
    ...(outage.clusters[0]?.hasKeys === false
      ? ["the cluster has never had a key. If you expect some, etcd has started on empty disks."]
      : []),
  ];
  return {
    isFailure: next.kind !== "none",
    text: [
      hostsTable(rows),
      causes.length + warnings.length > 0 && blankLine,
      causes.map(({ text, details }) => [sentence(text, { lead: "- " }), details]),
      warnings.map((text) => warning(text)),
      blankLine,
      stepReport(next),
    ],
    json: {
      hosts: rows.map(({ host, member, state, release, revision, data, freeBytes }) => ({
        host,
        member,
        state,
        release,
        revision,
        data,
        freeBytes,
      })),
      causes: causes.map(({ text, details }) => renderReport({}, [sentence(text), details]).trimEnd()),
      warnings,
      next: {
        kind: next.kind,
        text: renderReport({}, stepReport(next)).trimEnd(),
        commands: next.parts.flatMap(({ command = [] }) =>
          typeof command === "string" || command.length === 0 ? command : shellCommand(command),
        ),
      },
    },
  };
}

/** A host that stalls after its first answers leaves gaps in any later step, so the diagnosis begins again without it. */
export async function diagnoseCluster(session: Session, options: HostOptions): Promise<Outcome> {
  const logins = await session.logIn(options.operands);
  const kept: Kept = { tools: new Map(), examined: [] };
  for (;;) {
    kept.examined = [];
    const outcome = await orHostError(diagnoseOnce(session, logins, options, kept));
    if (kept.examined.some(({ host }) => session.stallOf(host))) continue;
    if (outcome instanceof HostError) throw outcome;
    return outcome;
  }
}
