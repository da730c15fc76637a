// Blocks a host's units as its record says, and lifts those blocks.
import { type Report, warning } from "@etcd-ts/cli";
import type { Machine } from "../../../hosts/machine.ts";
import { setBlocks } from "../../../hosts/start-block.ts";
import { errorsOf, HostError } from "../../../hosts/steps.ts";
import { heldIn, type JobRecord, recordFileOf, removeRecord, saveRecord } from "./record.ts";
import { COPY, removeCopy } from "./snapshot-copy.ts";

/** The same machine, for steps that Ctrl-C must not cut off or prevent. */
export const uninterrupted = (machine: Machine): Machine => ({ ...machine, host: machine.host.uninterrupted });

/** A later run may have been given the wrong unit, so the recorded one stays blocked too. */
function unitsBlockedBy({ runner: { unit } }: Machine, record: JobRecord | undefined): string[] {
  const ofEtcd = record?.isBlocked ? [unit.name, record.units.unit ?? unit.name] : [];
  return [...new Set([...ofEtcd, ...heldIn(record)])];
}

/** Returns a warning if a drop-in cannot be written, as on a read-only /etc, because the cluster must come back anyway. */
export async function block(machine: Machine, record: JobRecord): Promise<Report> {
  await saveRecord(machine, record);
  const units = unitsBlockedBy(machine, record);
  const result = await setBlocks(machine, recordFileOf(machine), units);
  const text = `cannot keep ${units.join(", ")} from starting on ${machine.address}, so do not reboot that host until this command has finished:`;
  return result.code !== 0 && [warning(text), errorsOf(result)];
}

/** Lifts all blocks but those of this record. @throws HostError */
export async function liftBlocks(machine: Machine, record: JobRecord | undefined): Promise<void> {
  const { address } = machine;
  const result = await setBlocks(machine, recordFileOf(machine), unitsBlockedBy(machine, record), { onlyLifts: true });
  if (result.code !== 0) throw new HostError(`cannot remove a drop-in of systemd on ${address}`, errorsOf(result));
}

/** Removes the job's drop-ins, its record and its copy of the snapshot. @throws HostError */
export async function cleanHost(machine: Machine): Promise<void> {
  await liftBlocks(machine, undefined);
  await removeRecord(machine);
  if (!(await removeCopy(machine.host))) throw new HostError(`cannot remove ${machine.address}:${COPY}`);
}
