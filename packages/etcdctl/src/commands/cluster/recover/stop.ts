// Stops all members for a recovery and keeps them from starting, and takes that back if nothing is restored.
import { sentence } from "@etcd-ts/cli";
import type { Session } from "../../../hosts/session.ts";
import { blockStart, unblockStart } from "../../../hosts/start-block.ts";
import { HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import { dependentsOf, inactiveOf, namesOf, startUnits } from "../../../hosts/systemd.ts";
import { identityOf } from "../common/members.ts";
import { readRecord, recordFileOf, removeRecord, saveRecord } from "../common/recovery-record.ts";
import { removeCopy } from "../common/state-files.ts";
import { startLines, stopMember } from "../common/stop-start.ts";
import { mayHaveRestored } from "../diagnosis/diagnose.ts";
import { type HostState, isRunning } from "../diagnosis/facts.ts";
import { type Dependents, withEarlier } from "../restore/dependents.ts";
import type { Described } from "./confirm.ts";
import { type Examined, examineAgain } from "./examine.ts";

/** A repeated run would find the units stopped, and take that for their usual state. So they are recorded first. */
async function block(session: Session, { machine, record }: HostState, found: Dependents): Promise<void> {
  const { address, host, runner, data, dataDir, walDir } = machine;
  const { held, restarted } = withEarlier(found, record?.units);
  const running = data.isRunning ? namesOf([runner.unit, ...(await dependentsOf(host, [runner.unit], "stopped"))]) : [];
  const ran = [...new Set([...(record?.units.ran ?? []), ...running])];
  const units = {
    member: identityOf(machine).name,
    host: address,
    unit: runner.unit.name,
    dataDir,
    walDir,
    held,
    restarted,
    ran,
  };
  await saveRecord(machine, { ...record, isBlocked: true, units });
  session.say(await blockStart(machine, "recover", recordFileOf(machine)));
}

/** Only stopped members can be verified, so this returns a new examination. */
export async function stopAll(session: Session, { examined, dependents }: Described): Promise<Examined> {
  const { hosts } = examined.outage;
  session.requireLocks();
  await onAll([...hosts.entries()], ([i, host]) => block(session, host, dependents.hosts[i] as Dependents));
  await onAll(hosts, ({ machine }) => stopMember(session, machine));
  session.say(sentence("Comparing the data directories"));
  return examineAgain(session, examined);
}

interface RolledBack {
  readonly host: string;
  readonly isStarted: boolean;
  /** Those that the operator must start. */
  readonly units: readonly string[];
}

/** A damaged member stays stopped, because a start can remove its last writes. So does one that was not verified. */
async function rollBackHost(state: HostState): Promise<RolledBack | undefined> {
  const host = state.machine.host.uninterrupted;
  const machine = { ...state.machine, host };
  const record = await readRecord(machine);
  if (!record?.isBlocked) return undefined;

  const { ran, held, restarted } = record.units;
  const isIntact = !isRunning(state) && !state.readError && state.copy?.problem !== "damaged";
  const isStarted = isIntact && ran.length > 0;
  await unblockStart(machine);
  if (isStarted) await startUnits(host, [...new Set([...ran, ...restarted])]);
  const left = isStarted ? [] : await inactiveOf(host, ran);
  if (left.length === 0) await removeRecord(machine);
  else await saveRecord(machine, { isBlocked: false, units: record.units });
  await removeCopy(host);
  return { host: host.address, isStarted, units: [...left, ...(await inactiveOf(host, held))] };
}

/** Lets etcd start again where this run has prevented that, or an earlier one that is known not to have restored its source. */
export async function rollBack(session: Session, { outage }: Examined): Promise<void> {
  const mustStayBlocked = ({ record }: HostState): boolean =>
    record?.planned !== undefined && record.isBlocked && mayHaveRestored(outage);
  const hosts = outage.hosts.filter((host) => !mustStayBlocked(host));
  const results = await onAll(hosts, (host) => orHostError(rollBackHost(host)));
  if (results.every((result) => result === undefined)) return;

  const done = results.flatMap((result) => (result instanceof HostError ? [] : (result ?? [])));
  const started = done.filter(({ isStarted }) => isStarted).map(({ host }) => host);
  const left = done.filter(({ units }) => units.length > 0);
  const failed = hosts.filter((_, i) => results[i] instanceof HostError).map(({ machine }) => machine.address);
  session.stateOnFailure = [
    sentence(`No member was restored.${started.length > 0 ? ` etcd was started again on ${started.join(", ")}.` : ""}`),
    failed.length > 0 && sentence(`etcd may be blocked from starting on ${failed.join(", ")}. Run this command again.`),
    left.length > 0 && [
      sentence(
        "These are stopped. A start can remove the last writes of a damaged member, so first run `etcdctl cluster doctor`, or this command again:",
      ),
      startLines(left),
    ],
  ];
}
