// A data disk that is not mounted looks like an empty one, and the next boot hides whatever is written in its place.
import path from "node:path";
import { commandLine, type Report, sentence, shellCommand } from "@etcd-ts/cli";
import { askHost } from "../agent/ask.ts";
import type { MissingMount } from "../agent/mounts.ts";
import type { Machine } from "./machine.ts";
import { HostError, onAll } from "./steps.ts";

export const missingMountsOn = async (machine: Machine): Promise<MissingMount[]> =>
  machine.dataDir === ""
    ? []
    : askHost(machine, "missingMounts", { dataDir: machine.dataDir, walDir: machine.walDir ?? "" });

/** @param mayServeCurrentData the entry may then be stale, so the advice stops nothing */
export function missingMountReport(
  { address, runner, dataDir }: Machine,
  { mountPoint, declaredIn, writtenDir }: MissingMount,
  mayServeCurrentData: boolean,
): { readonly text: string; readonly details: Report } {
  const fact = `The disk that ${declaredIn} on ${address} mounts at ${mountPoint} is not mounted.`;
  const mount = declaredIn.endsWith(".mount")
    ? ["systemctl", "start", path.posix.basename(declaredIn)]
    : ["mount", mountPoint];
  const ifGone = sentence(`If that disk is gone for good, remove its entry from ${declaredIn} instead.`, {
    lead: "  ",
  });
  if (writtenDir === undefined)
    return { text: `${fact} It may have etcd's data. Mount it, as root there:`, details: [commandLine(mount), ifGone] };
  if (mayServeCurrentData) {
    const text =
      `${fact} etcd is using the files below that mount point, which the disk would hide at the next boot. If the entry is stale, remove it. ` +
      "If you miss keys, mount the disk elsewhere, and check it with `etcdutl inspect`.";
    return { text, details: undefined };
  }

  // If the disk cannot be mounted, the files must stay where they are.
  const trial = `${shellCommand(mount)} && ${shellCommand(["umount", mountPoint])}`;
  const aside = `${mountPoint}.before-mount`;
  const move = `${shellCommand(["mkdir", "-m", "700", aside])} && ${shellCommand(["mv", writtenDir])}/* ${shellCommand([aside])}`;
  return {
    text: `${fact} etcd has written to ${writtenDir} meanwhile. Stop etcd, move those files aside, and mount the disk, as root there:`,
    details: [
      commandLine(`${runner.stopCommand} && ${trial} && ${move} && ${shellCommand(mount)}`),
      sentence(
        `Never copy them onto the disk. \`${shellCommand(["etcdutl", "inspect", dataDir, aside])}\` compares both.`,
        { lead: "  " },
      ),
      ifGone,
    ],
  };
}

/** @throws HostError if a disk is missing on any of them */
export async function requireMounted(machines: readonly Machine[]): Promise<void> {
  const found = await onAll(machines, async (machine) =>
    (await missingMountsOn(machine)).map((mount) => missingMountReport(machine, mount, machine.data.isRunning)),
  );
  const addresses = machines.filter((_, i) => found[i]?.length).map(({ address }) => address);
  if (addresses.length === 0) return;
  const list = found.flat().map(({ text, details }) => [sentence(text, { lead: "- " }), details]);
  throw new HostError(`a disk for etcd's data is not mounted on ${addresses.join(", ")}`, list);
}
