// How far the restore or recovery has come whose records the hosts have.
import { type Report, warning } from "@etcd-ts/cli";
import type { MemberState } from "@etcd-ts/cli/operations";
import type { Machine } from "../../../hosts/machine.ts";
import { HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import { inactiveOf } from "../../../hosts/systemd.ts";
import { isOld, stateOf } from "./member.ts";
import { type Exchange, exchangesIn, heldIn, type JobRecord, namesOn, readRecord } from "./record.ts";

export interface JobHost {
  readonly machine: Machine;
  readonly record: JobRecord | undefined;
}

/**
 * - `reversible`: it is proven that no member has been replaced.
 * - `irreversible`: one may have been, so the old members must not start.
 * - `finished`: only its files and the blocks of the held units are left.
 */
export type Phase = "reversible" | "irreversible" | "finished";

export interface JudgedExchange {
  readonly exchange: Exchange;
  readonly phase: Phase;
  /** etcd has run on its result. */
  readonly hasServed: boolean;
}

export interface Job {
  /** The record that describes it best. */
  readonly record: JobRecord;
  readonly command: "restore" | "recover";
  readonly phase: Phase;
  /** All that were examined. */
  readonly hosts: readonly JobHost[];
  readonly exchanges: readonly JudgedExchange[];
}

const idOf = ({ plan }: Exchange): string => plan.anyMachine.restored;

/** Returns undefined if the exchange is not for this host's member, or if that cannot be read. */
async function stateOn({ machine, record }: JobHost, { plan }: Exchange): Promise<MemberState | undefined> {
  const names = [...(record ? [record.units.member] : []), ...namesOn(machine)];
  const name = names.find((each) => plan.anyMachine.members.includes(each));
  const state = name === undefined ? undefined : await orHostError(stateOf({ ...machine, name }, plan.anyMachine));
  return state instanceof HostError ? undefined : state;
}

async function judgeExchange(hosts: readonly JobHost[], exchange: Exchange): Promise<JudgedExchange> {
  const states = await onAll(hosts, (host) => stateOn(host, exchange));
  const isWaiting = ({ record }: JobHost, i: number): boolean => {
    const { state, isInterrupted } = states[i] ?? {};
    const isBlocked = record?.isBlocked === true && exchangesIn(record).some((each) => idOf(each) === idOf(exchange));
    return state === "restored" || isInterrupted === true || (isBlocked && state !== "served");
  };
  const isUntouched = (name: string): boolean => {
    const member = states.find((each) => each?.name === name);
    const oldId = exchange.oldIds?.[name] ?? member?.memberId;
    return member !== undefined && isOld(member) && !member.isInterrupted && member.memberId === oldId;
  };

  const hasServed = states.some((each) => each?.state === "served");
  if (!hosts.some(isWaiting)) return { exchange, hasServed, phase: "finished" };
  const phase = exchange.plan.anyMachine.members.every(isUntouched) ? "reversible" : "irreversible";
  return { exchange, hasServed, phase };
}

/** Returns whether it is the record of a restore that has not begun to stop anything. */
export const isBuilding = (record: JobRecord | undefined): boolean =>
  record?.hosts !== undefined && !record.isBlocked && exchangesIn(record).length === 0;

/**
 * Returns undefined if no host has a record. It changes nothing.
 * @param unsent one that this run has recorded, but has asked no host to carry out
 */
export async function judgeJob(hosts: readonly JobHost[], unsent?: Exchange): Promise<Job | undefined> {
  const records = hosts.flatMap(({ record }) => record ?? []);
  const recorded = new Map(records.flatMap(exchangesIn).map((each) => [idOf(each), each]));
  if (unsent) recorded.delete(idOf(unsent));
  const exchanges = await onAll([...recorded.values()], (exchange) => judgeExchange(hosts, exchange));

  const hasPhase = (phase: Phase): boolean => exchanges.some((each) => each.phase === phase);
  const isBeforeExchange = (record: JobRecord): boolean =>
    isBuilding(record) || (record.isBlocked && !exchangesIn(record).some((each) => recorded.has(idOf(each))));
  const isReversible = hasPhase("reversible") || records.some(isBeforeExchange);
  const phase = hasPhase("irreversible") ? "irreversible" : isReversible ? "reversible" : "finished";

  // A restore takes the place of a recovery once it blocks the hosts.
  const blocked = records.filter(({ isBlocked }) => isBlocked);
  const record = blocked.find(({ restore }) => restore) ?? blocked[0] ?? records.find(isBuilding) ?? records[0];
  return record && { record, command: record.restore ? "restore" : "recover", phase, hosts, exchanges };
}

export const readRecords = (machines: readonly Machine[]): Promise<JobHost[]> =>
  onAll(machines, async (machine) => ({ machine, record: await readRecord(machine) }));

export const examineJob = async (machines: readonly Machine[]): Promise<Job | undefined> =>
  judgeJob(await readRecords(machines));

/** Returns the hosts of the job that were not examined, as operands. */
export function unlistedHosts({ record, hosts }: Job): string[] {
  const listed = hosts.flatMap((host) => (host.record ? [host.record.units.member] : namesOn(host.machine)));
  return (record.hosts ?? []).flatMap(({ member, text }) => (listed.includes(member) ? [] : text));
}

/** Returns a warning for each host on which a unit runs that the job has left stopped. */
export function runningHeldReport(job: Job | undefined): Promise<Report> {
  return onAll(job && job.phase !== "reversible" ? job.hosts : [], async ({ machine, record }) => {
    const inactive = await inactiveOf(machine.host, heldIn(record));
    const running = heldIn(record).filter((name) => !inactive.includes(name));
    return (
      running.length > 0 &&
      warning(
        `an earlier run has stopped ${running.join(", ")} on ${machine.address}, but that is running again. ` +
          "It may have won an election with outdated data, so check which host leads.",
      )
    );
  });
}
