// How far the restore or recovery has come whose records the hosts have.
import { EMPTY_REVISION, type Report, warning } from "@etcd-ts/cli";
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
 * - `superseded`: its other hosts have become another cluster without the blocked ones, which can only join that.
 */
export type Phase = "reversible" | "irreversible" | "finished" | "superseded";

export const isUnfinished = (job: Job | undefined): job is Job & { readonly phase: "reversible" | "irreversible" } =>
  job?.phase === "reversible" || job?.phase === "irreversible";

/** A restore and a recovery give all members new IDs. Returns false if one of the lists is unknown. */
export const areOtherMembers = (ours: readonly { id: string }[], theirs: readonly { id: string }[]): boolean =>
  ours.length > 0 && theirs.length > 0 && !ours.some(({ id }) => theirs.some((each) => each.id === id));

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

  // Up to release 0.17.0, a plan had no IDs, and took the place of an earlier one, which may have replaced members.
  const lists = hosts.map(({ machine }) => machine.data.members);
  const isMixed = !exchange.oldIds && lists.some((one) => lists.some((other) => areOtherMembers(one, other)));

  const hasServed = states.some((each) => each?.state === "served");
  if (!hosts.some(isWaiting)) return { exchange, hasServed, phase: "finished" };
  const phase = !isMixed && exchange.plan.anyMachine.members.every(isUntouched) ? "reversible" : "irreversible";
  return { exchange, hasServed, phase };
}

/** Returns whether it is the record of a restore that has not begun to stop anything. */
export const isBuilding = (record: JobRecord | undefined): boolean =>
  record?.hosts !== undefined && !record.isBlocked && exchangesIn(record).length === 0;

/** Returns whether another host of the job has no record any more, and has keys in a cluster that this host was never in. */
function isLeftBehind({ machine, record }: JobHost, hosts: readonly JobHost[]): boolean {
  if (!record) return false;
  const exchanges = exchangesIn(record);
  const names = record.hosts?.map(({ member }) => member) ?? exchanges.flatMap(({ plan }) => plan.anyMachine.members);
  const { members } = machine.data;
  const hasMovedOn = ({ data }: Machine): boolean =>
    (data.revision ?? 0) > EMPTY_REVISION &&
    (members.length > 0 ? areOtherMembers(members, data.members) : exchanges.length > 0);
  const others = hosts.filter((each) => !each.record && namesOn(each.machine).some((name) => names.includes(name)));
  return others.some((each) => hasMovedOn(each.machine));
}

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
  if (!record) return undefined;

  const job = { record, command: record.restore ? "restore" : "recover", hosts } as const;
  const isSuperseded =
    blocked.length > 0 &&
    !exchanges.some(({ hasServed }) => hasServed) &&
    hosts.every((host) => !host.record?.isBlocked || isLeftBehind(host, hosts));
  return isSuperseded ? { ...job, phase: "superseded", exchanges: [] } : { ...job, phase, exchanges };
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
