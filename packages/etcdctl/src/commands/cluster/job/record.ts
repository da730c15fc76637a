// What `cluster recover` keeps on each host until that host serves again. All else is read from the hosts anew.
import path from "node:path";
import { sentence } from "@etcd-ts/cli";
import type { PlanAnswer } from "@etcd-ts/cli/operations";
import { answerOf } from "../../../hosts/execute.ts";
import { type Host, shell } from "../../../hosts/network.ts";
import { HostError } from "../../../hosts/steps.ts";
import { PLAN, removeState, type StoppedUnits, saveState, WORK } from "./state-files.ts";
import type { Machine } from "../../../hosts/machine.ts";

/** The restore of the source. Whether it has happened shows in the cluster ID of that host's data. */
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

export interface RecoveryRecord {
  /** etcd cannot start on this host. */
  readonly isBlocked: boolean;
  /** Of this host. `ran` has those to start again if nothing is restored. */
  readonly units: StoppedUnits & { readonly ran: readonly string[] };
  /** Set on all hosts before the source is replaced. */
  readonly planned?: {
    readonly restore: SourceRestore;
    /** A learner is left for the operator to join. */
    readonly role: "source" | "voter" | "learner";
    /** Of this host's old data when it was compared; undefined if it had none. */
    readonly position?: string | undefined;
  };
}

export const clusterIdOf = ({ anyMachine }: PlanAnswer): string => anyMachine.restored.split(":")[0] ?? "";

/** A host may have two etcds, so the name has the data directory. */
export const recordFileOf = ({ dataDir }: Pick<Machine, "dataDir">): string =>
  `${WORK}/recovery${path.posix.resolve("/", dataDir).replace(/[^\w.]/g, "-")}.json`;

/** Prints the name and the content of each, in two lines. */
const READ_ALL =
  'for file in "$1"/recovery*.json; do [ ! -e "$file" ] || { echo "$file"; tr -d "\\n" <"$file" && echo; } || exit; done';

/** The record of release 0.16.0. */
export const OLD_RECORD = `${WORK}/recovery.json`;
export const OLD_RECORD_ADVICE = `Finish it with \`cluster recover\` of that release. If it is long past, delete ${OLD_RECORD} and ${PLAN} on each host.`;

function parseRecord({ address }: Host, file: string, text: string): RecoveryRecord {
  if (file === OLD_RECORD)
    throw new HostError(`release 0.16.0 has left a recovery unfinished on ${address}`, sentence(OLD_RECORD_ADVICE));
  const record = answerOf<Partial<RecoveryRecord> | null>({ stdout: text });
  if (record?.units?.ran && record.isBlocked !== undefined) return record as RecoveryRecord;
  throw new HostError(
    `${address}:${file} is not the record of a recovery`,
    sentence("If no recovery is unfinished, delete that file. etcd can then start there, on whatever data it has."),
  );
}

export interface ReadOptions {
  /** For a command that changes nothing. */
  readonly skipsOldRecord?: boolean;
}

/** @throws HostError if one cannot be read or understood */
export async function readRecords(host: Host, { skipsOldRecord }: ReadOptions = {}): Promise<RecoveryRecord[]> {
  const { stdout } = await host.must(shell(READ_ALL, WORK), `cannot read the files in ${WORK}`);
  return [...stdout.matchAll(/(.+)\n(.*)\n/g)]
    .filter(([, file]) => !(skipsOldRecord && file === OLD_RECORD))
    .map(([, file = "", text = ""]) => parseRecord(host, file, text));
}

type Place = Pick<Machine, "host" | "dataDir">;

export const readRecord = async (place: Place, options: ReadOptions = {}): Promise<RecoveryRecord | undefined> =>
  (await readRecords(place.host, options)).find(
    ({ units }) => recordFileOf({ dataDir: units.dataDir ?? "" }) === recordFileOf(place),
  );

export const saveRecord = (place: Place, record: RecoveryRecord): Promise<void> =>
  saveState(place.host, recordFileOf(place), record);

export const removeRecord = (place: Place): Promise<void> => removeState(place.host, recordFileOf(place));
