// Finds out why a cluster is down, from its hosts. It changes nothing, and ends with one next step.
import { blankLine, humanBytes, type Report, renderReport, sentence, shellCommand, warning } from "@etcd-ts/cli";
import { programWords } from "../../contexts/apply.ts";
import { ClusterAccess } from "../../hosts/cluster-access.ts";
import { examine, warningsAbout } from "../../hosts/examine.ts";
import { kubeadmRunner } from "../../hosts/kubeadm.ts";
import { type Machine, requireUnit } from "../../hosts/machine.ts";
import { editedUnit } from "../../hosts/next-start.ts";
import { stops } from "../../hosts/obstacles.ts";
import { freeBytesOn } from "../../hosts/free-space.ts";
import { lastErrorIn, type Runner } from "../../hosts/runner.ts";
import type { Outcome, Reached, Session } from "../../hosts/session.ts";
import { HostError, onAll, orHostError } from "../../hosts/steps.ts";
import { showUnit } from "../../hosts/systemd.ts";
import { systemdRunner } from "../../hosts/systemd-runner.ts";
import { type Facts, nextStep } from "./diagnosis/next-step.ts";
import type { HostOptions } from "./common/connect.ts";
import { absentText, examineOutage, isServing, type Outage, type HostState } from "./diagnosis/examine.ts";
import { hostsTable, type Row, rowOf, stepsReport } from "./diagnosis/report.ts";
import { obstaclesToRestart } from "./common/preflight.ts";
import { isPlanOf, readPlans, readRecovery } from "./common/state-files.ts";

/** etcd allocates one segment of its WAL at each start. */
const WAL_SEGMENT_BYTES = 64_000_000;
const USUAL_DATA_DIR = "/var/lib/etcd";
const LOST_ENTRIES = /tocommit\(\d+\) is out of range/;

interface Cause {
  readonly text: string;
  readonly details?: Report;
  /** What it means for the next step. */
  readonly effect?: "full" | "blocked" | "exited" | "rolled back" | "not loaded" | undefined;
}

interface Finding {
  readonly row: Row;
  readonly causes: readonly Cause[];
}

const causeOf = ({ message, details }: HostError): Cause => ({
  text: `Error: ${message}.`,
  details,
  effect: "blocked",
});

/** Needs nothing on the host but its shell. */
async function diskAndLog(
  { operand: { address }, host }: Reached,
  runner: Runner,
  dataDir: string,
  isRunning: boolean,
) {
  const [freeBytes, log] = await Promise.all([freeBytesOn(host, dataDir), isRunning ? "" : runner.lastLog(host)]);
  const causes: Cause[] = [];
  if (freeBytes !== undefined && freeBytes < WAL_SEGMENT_BYTES) {
    const text = `${address}:${dataDir} has ${humanBytes(freeBytes)} free, and etcd needs ${humanBytes(WAL_SEGMENT_BYTES)} to start.`;
    causes.push({ text, effect: "full" });
  }
  const error = lastErrorIn(log);
  if (error !== undefined)
    causes.push({
      text: `etcd on ${address} last exited with: ${error}`,
      effect: LOST_ENTRIES.test(log) ? "rolled back" : "exited",
    });
  return { freeBytes, causes };
}

async function withoutTools(reached: Reached, unitName: string | undefined, error: HostError): Promise<Finding> {
  const { operand, host } = reached;
  const look = async (): Promise<Finding> => {
    const [unit, kubelet] = await Promise.all([showUnit(host, unitName ?? "etcd"), showUnit(host, "kubelet")]);
    const runner = !unit.isLoaded && kubelet.isLoaded ? kubeadmRunner(kubelet) : systemdRunner(unit);
    const { freeBytes, causes } = await diskAndLog(reached, runner, operand.dataDir || USUAL_DATA_DIR, unit.isActive);
    const state = !unit.isLoaded ? "unknown" : unit.isActive ? "runs" : "stopped";
    return { row: { host: operand.address, state, freeBytes }, causes: [causeOf(error), ...causes] };
  };
  const found = await orHostError(look());
  return found instanceof HostError
    ? { row: { host: operand.address, state: "unknown" }, causes: [causeOf(error)] }
    : found;
}

/** A host without data has no start to check, because a join or a recovery does that for it. */
async function obstaclesOf(seen: HostState, { sides }: Outage): Promise<Cause[]> {
  const { machine, status, unread } = seen;
  const side = sides.find(({ hosts }) => hosts.includes(seen));
  if (!side) {
    // A join keeps whatever is there, such as a member that was set aside.
    const mayJoin = sides.some(({ hasLeader, hasKeys }) => hasLeader && hasKeys) && !machine.data.isRunning;
    return unread ? [{ ...causeOf(unread), ...(mayJoin && { effect: undefined }) }] : [];
  }
  requireUnit(machine);

  const running = [
    ...side.hosts.flatMap(
      (other) => (other !== seen && other.machine.data.isRunning && other.machine.data.member) || [],
    ),
    ...side.absent.flatMap(({ member, answers }) => (answers ? member : [])),
  ];
  const peers = running.map(({ name, peerURLs }) => ({ name, peerUrls: [...peerURLs] }));
  // The release cannot be judged by damaged data.
  const checked = seen.copy?.problem === "damaged" ? { ...machine, release: undefined } : machine;
  const obstacles = await obstaclesToRestart(
    checked,
    peers,
    status?.version ?? side.hosts.find(isServing)?.status?.version,
  );
  const situation = machine.data.isRunning ? "running" : "stopped";
  return obstacles.map((each) => ({
    text: each.text,
    details: each.details,
    effect: stops(each, situation) ? "blocked" : undefined,
  }));
}

async function withTools(seen: HostState, outage: Outage): Promise<Finding> {
  const { machine } = seen;
  const { host, runner, dataDir, data } = machine;
  const [obstacles, { freeBytes, causes }] = await Promise.all([
    orHostError(obstaclesOf(seen, outage)),
    diskAndLog({ operand: machine, host }, runner, dataDir, data.isRunning),
  ]);
  const found = obstacles instanceof HostError ? [causeOf(obstacles)] : obstacles;
  const [silence] = data.isRunning && !seen.status && found.length === 0 ? (seen.view?.failures ?? []) : [];
  const silent =
    silence === undefined ? [] : [{ text: `etcd on ${machine.address} runs, but does not answer at ${silence}` }];
  const edits = ("unit" in runner.source ? editedUnit(machine) : []).map(
    ({ text, details }): Cause => ({ text, details, effect: "not loaded" }),
  );
  return { row: { ...rowOf(seen, outage.sides), freeBytes }, causes: [...found, ...silent, ...causes, ...edits] };
}

const clusterCauses = ({ sides }: Outage): Cause[] =>
  sides.flatMap(({ absent, alarms }) => [
    ...absent.map((each) => ({
      text: `The member ${absentText([each])} is on none of the examined hosts, and ${isServing(each) ? "serves" : each.answers ? "runs" : "does not answer them, or this machine"}.`,
    })),
    ...alarms.map((alarm) => ({ text: `The alarm ${alarm} is raised.` })),
  ]);

/** A plan may also be left of a restore that has replaced all members. Only a recovery is safe to repeat then. */
async function findUnfinished({ hosts, sides }: Outage): Promise<Facts["unfinished"]> {
  const reached = hosts.map(({ machine }) => machine.host);
  const [kept] = await readPlans(reached);
  if (!kept) return undefined;
  const [restoredId] = kept.plan.anyMachine.restored.split(":");
  const restored = sides.find(({ id }) => id === restoredId)?.hosts ?? [];
  const isReplaced = restored.length >= kept.plan.anyMachine.members.length;
  if (isReplaced && restored.every(isServing)) return undefined;

  const notes = await onAll(reached, readRecovery);
  if (notes.some((note) => isPlanOf(kept, note?.salvage))) return "recover";
  return isReplaced ? undefined : "restore";
}

export async function diagnoseCluster(session: Session, { operands, unit, invocation }: HostOptions): Promise<Outcome> {
  const { reached, unreached } = await session.logIn(operands);
  const examined = await onAll(reached, async (each) => {
    const look = async (): Promise<Machine> => {
      const [tools] = await session.provideTools([each.host]);
      const machine = await examine(each.operand, { host: each.host, tools: tools! }, unit);
      if (machine.dataDir === "" && machine.runner.unit.isLoaded) requireUnit(machine);
      return machine;
    };
    return orHostError(look());
  });
  const machines = examined.flatMap((each) => (each instanceof HostError ? [] : each));
  const outage = await examineOutage(session, { machines, access: await ClusterAccess.open(session, machines) });

  const findings = await onAll(operands, async (operand): Promise<Finding> => {
    const failure = unreached.find((each) => each.operand === operand)?.error;
    if (failure)
      return {
        row: { host: operand.address, state: "unreachable" },
        causes: [{ text: `Error: ${failure.message}.`, details: failure.details }],
      };
    const at = reached.findIndex((each) => each.operand === operand);
    const seen = outage.hosts.find(({ machine }) => machine === examined[at]);
    return seen ? withTools(seen, outage) : withoutTools(reached[at]!, unit, examined[at] as HostError);
  });
  const having = (effect: Cause["effect"]): string[] =>
    findings.filter(({ causes }) => causes.some((cause) => cause.effect === effect)).map(({ row }) => row.host);
  const unfinished = await orHostError(findUnfinished(outage));
  const next = nextStep({
    ...outage,
    operands,
    unreached: unreached.map(({ operand }) => operand),
    full: having("full"),
    blocked: having("blocked"),
    exited: having("exited"),
    rolledBack: having("rolled back"),
    notLoaded: having("not loaded"),
    unfinished: unfinished instanceof HostError ? undefined : unfinished,
    invocation,
    etcdctl: (...args) => [...programWords(session.context), ...args],
  });

  const rows = findings.map(({ row }) => row);
  const causes = [
    ...findings.flatMap((each) => each.causes),
    ...clusterCauses(outage),
    ...(unfinished instanceof HostError ? [causeOf(unfinished)] : []),
  ];
  const warnings = machines.flatMap((machine) =>
    warningsAbout(machine).map((text) => `on ${machine.address}, ${text}`),
  );
  const isEmpty = outage.sides[0]?.hasKeys === false;
  const notes = [
    ...warnings,
    ...(isEmpty ? ["the cluster has never had a key. If you expect some, etcd has started on empty disks."] : []),
  ];
  return {
    isFailure: next.kind !== "none",
    text: [
      hostsTable(rows),
      causes.length + notes.length > 0 && blankLine,
      causes.map(({ text, details }) => [sentence(text, { lead: "- " }), details]),
      notes.map((text) => warning(text)),
      blankLine,
      stepsReport(next.parts),
      next.details,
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
      warnings: notes,
      next: {
        kind: next.kind,
        text: renderReport({}, [stepsReport(next.parts), next.details]).trimEnd(),
        commands: next.parts.flatMap(({ command }) => (command ? shellCommand(command) : [])),
      },
    },
  };
}
