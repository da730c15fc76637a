// What an unfinished restore or recovery keeps on each of its hosts. All else is read from the hosts anew.
import path from "node:path";
import { sentence } from "@etcd-ts/cli";
import type { PlanAnswer } from "@etcd-ts/cli/operations";
import type { SavedHostFacts } from "../../../hosts/examine.ts";
import { answerOf } from "../../../hosts/execute.ts";
import { freeBytesOn } from "../../../hosts/free-space.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { type Host, shell } from "../../../hosts/network.ts";
import { isBlockedBy } from "../../../hosts/start-block.ts";
import { HostError, orHostError } from "../../../hosts/steps.ts";
import { WORK } from "./snapshot-copy.ts";

/** The units of one host that a job stops. */
export interface StoppedUnits extends SavedHostFacts {
  readonly member: string;
  /** Started again with etcd. */
  readonly restarted: readonly string[];
  /** Blocked until the job ends, and then left for the operator to start. */
  readonly held: readonly string[];
  /** Has etcd's unit if that ran, so that a rollback starts it again. */
  readonly ran: readonly string[];
}

/** Members that a job may have replaced. Without this, a repeated run would discard the writes that they have accepted. */
export interface Exchange {
  readonly plan: PlanAnswer;
  /** Of a restore: its snapshot and flags, and when it began. */
  readonly key?: string | undefined;
  readonly since?: string | undefined;
  /** The IDs of the old members, by name, as far as their data has shown them. */
  readonly oldIds?: Readonly<Record<string, string | undefined>> | undefined;
}

/** The restore of a recovery's source. Whether it has happened shows in the cluster ID of that host's data. */
export interface SourceRestore {
  readonly plan: PlanAnswer;
  /** The host, the revision of its old data, and the path of the snapshot there. */
  readonly source: string;
  readonly revision: number;
  readonly snapshot: string;
  /** The names of the members that the recovery leaves out. */
  readonly leftOut: readonly string[];
  /** What the snapshot may lack, if the source was damaged. */
  readonly loss?: string | undefined;
}

/** The command line of a restore, without its hosts. */
export interface RestoreCommand {
  readonly snapshot: string;
  readonly flags: readonly string[];
  /** Those after `--`. */
  readonly restoreFlags: readonly string[];
}

export interface JobRecord {
  /** etcd cannot start on this host. */
  readonly isBlocked: boolean;
  /** Of this host. */
  readonly units: StoppedUnits;
  /** All hosts of the job, as operands. Set until it has printed how to start the held units. */
  readonly hosts?: readonly { readonly member: string; readonly text: string }[] | undefined;
  /** Patroni may also run on hosts that the job does not have. */
  readonly isPatroniElsewhere?: boolean | undefined;
  /** Unset for a recovery. */
  readonly restore?: RestoreCommand | undefined;
  /** Each is on all hosts before its first member is replaced. Those of earlier unfinished jobs stay. */
  readonly exchanges?: readonly Exchange[] | undefined;
  /** Of a recovery, together with its exchange. */
  readonly planned?:
    | {
        readonly restore: SourceRestore;
        /** A learner is left for the operator to join. */
        readonly role: "source" | "voter" | "learner";
        /** Of this host's old data when it was compared; undefined if it had none. */
        readonly position?: string | undefined;
      }
    | undefined;
}

export const clusterIdOf = ({ anyMachine }: PlanAnswer): string => anyMachine.restored.split(":")[0] ?? "";

export const exchangesIn = ({ exchanges, planned }: JobRecord): readonly Exchange[] =>
  exchanges ?? (planned ? [{ plan: planned.restore.plan }] : []);

/** Returns the units whose start lines the operator has yet to get. */
export const heldIn = (record: JobRecord | undefined): readonly string[] =>
  record && (record.isBlocked || record.hosts) ? record.units.held : [];

/** A host may have two etcds, so the name has the data directory. */
export const recordFileOf = ({ dataDir }: Pick<Machine, "dataDir">): string =>
  `${WORK}/recovery${path.posix.resolve("/", dataDir).replace(/[^\w.]/g, "-")}.json`;

/** The record of a restore up to release 0.17.0. It has the units of all hosts. */
export const PLAN = `${WORK}/plan.json`;

interface SavedPlan extends Exchange {
  readonly units: readonly Omit<StoppedUnits, "ran">[];
}

/** Prints the name and the content of each, in two lines. */
const READ_ALL =
  'for file in "$1"/recovery-*.json "$2"; do [ ! -e "$file" ] || { echo "$file"; tr -d "\\n" <"$file" && echo; } || exit; done';

interface SavedFiles {
  readonly records: readonly JobRecord[];
  readonly plan: SavedPlan | undefined;
  readonly files: readonly string[];
}

/** @throws HostError if a file cannot be read or understood */
async function readFiles(host: Host): Promise<SavedFiles> {
  const { stdout } = await host.must(shell(READ_ALL, WORK, PLAN), `cannot read the files in ${WORK}`);
  const records: JobRecord[] = [];
  let plan: SavedPlan | undefined;
  const files: string[] = [];
  for (const [, name, text = ""] of stdout.matchAll(/([^/\n]+)\n(.*)\n/g)) {
    const file = `${WORK}/${name}`;
    files.push(file);
    const found = answerOf<Partial<JobRecord & SavedPlan> | null>({ stdout: text });
    if (file === PLAN && found?.plan?.anyMachine?.flags && found.units) plan = found as SavedPlan;
    else if (found?.units?.ran && found.isBlocked !== undefined) records.push(found as JobRecord);
    else {
      throw new HostError(
        `${host.address}:${file} is not the record of a restore or a recovery`,
        sentence("If no such job is unfinished, delete that file. etcd can then start there, on whatever data it has."),
      );
    }
  }
  return { records, plan, files };
}

/** Returns what an earlier run has found out about this host while etcd ran. It waits for a step that has outlived that run. */
export async function recordedFacts(host: Host): Promise<SavedHostFacts[]> {
  const { records, plan } = await readFiles(host);
  const unfinished = records.filter(({ isBlocked, hosts }) => isBlocked || hosts);
  const all = [...unfinished.map(({ units }) => units), ...(plan?.units ?? [])];
  if (all.length > 0) await host.run(["flock", WORK, "true"]);
  return all.filter((units) => units.host === host.address);
}

/** Returns the names by which a plan may know the host's member. */
export const namesOn = ({ name, data, settings }: Machine): string[] =>
  name ? [name] : [data.member?.name, settings.flag("name")].flatMap((each) => each || []);

/** Returns undefined if the plan is that of another etcd on this host. */
async function recordFrom(machine: Machine, { units: all, ...exchange }: SavedPlan): Promise<JobRecord | undefined> {
  const names = namesOn(machine);
  const own = all.find(({ host }) => host === machine.address) ?? all.find(({ member }) => names.includes(member));
  if (own?.dataDir !== undefined && recordFileOf({ dataDir: own.dataDir }) !== recordFileOf(machine)) return undefined;

  const [, ...restoreFlags] = answerOf<string[]>({ stdout: exchange.key ?? "" }) ?? [];
  // The earliest plans came without a drop-in.
  const restoredRevision = Number(exchange.plan.anyMachine.restored.split(":")[1]);
  const hasOldData = (machine.data.revision ?? restoredRevision) < restoredRevision;
  return {
    isBlocked: hasOldData || (await isBlockedBy(machine, PLAN)),
    units: { member: names[0] ?? "", restarted: [], held: [], ...own, ran: [] },
    restore: { snapshot: "SNAPSHOT", flags: [], restoreFlags },
    exchanges: [exchange],
  };
}

/** @throws HostError if a file cannot be read or understood */
export async function readRecord(machine: Machine): Promise<JobRecord | undefined> {
  const { records, plan } = await readFiles(machine.host);
  const own = records.find(({ units }) => recordFileOf({ dataDir: units.dataDir ?? "" }) === recordFileOf(machine));
  // A job that follows a plan has taken over its exchange.
  const ofPlan = plan && !own?.hosts ? await recordFrom(machine, plan) : undefined;
  return ofPlan && (ofPlan.isBlocked || !own?.isBlocked) ? ofPlan : own;
}

/** @throws HostError if etcd is blocked for the record of another data directory, which nobody would judge */
export async function requireOwnRecord(machine: Machine): Promise<void> {
  const { files, plan } = await readFiles(machine.host);
  const own = [recordFileOf(machine), ...(plan && (await recordFrom(machine, plan)) ? [PLAN] : [])];
  for (const file of files) {
    if (own.includes(file) || !(await isBlockedBy(machine, file))) continue;
    throw new HostError(
      `the job that blocks etcd on ${machine.address} is not for the data directory ${machine.dataDir}`,
      sentence(`Name the directory that is in its record, ${file}.`),
    );
  }
}

/** Neither a lost connection nor a power cut leaves half a file. */
export async function saveRecord(machine: Pick<Machine, "host" | "dataDir">, record: JobRecord): Promise<void> {
  const file = recordFileOf(machine);
  const program = `mkdir -pm 700 "$2" && printf '%s\\n' "$3" >"$1.new" && sync "$1.new" && mv "$1.new" "$1" && sync "$2"`;
  const { host } = machine;
  const error = await orHostError(
    host.must(shell(program, file, WORK, JSON.stringify(record)), `cannot write ${file}`),
  );
  if (!(error instanceof HostError)) return;
  // The shell calls a full disk an I/O error.
  if ((await orHostError(freeBytesOn(host, WORK))) !== 0) throw error;
  throw new HostError(
    `cannot write ${host.address}:${file}, because that disk is full`,
    sentence("Free some space there, and repeat this command."),
  );
}

export async function removeRecord(machine: Machine): Promise<void> {
  const { plan } = await readFiles(machine.host);
  const files = [...(plan && (await recordFrom(machine, plan)) ? [PLAN] : []), recordFileOf(machine)];
  await machine.host.must(["rm", "-f", ...files.flatMap((file) => [`${file}.new`, file])], `cannot remove ${files[0]}`);
}
