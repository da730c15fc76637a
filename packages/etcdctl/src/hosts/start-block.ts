// Keeps a unit from starting, also after a reboot, while its data must not be served.
import path from "node:path";
import { type Report, warning } from "@etcd-ts/cli";
import type { Machine } from "./machine.ts";
import { shell } from "./network.ts";
import { errorsOf } from "./steps.ts";

const BLOCK =
  'dir=$(dirname "$1") && mkdir -p "$dir" && printf %s "$2" >"$1" && sync "$1" "$dir" && systemctl daemon-reload';
const UNBLOCK =
  '[ -e "$1" ] || exit 0; rm -f "$1" && { rmdir "$(dirname "$1")" 2>/dev/null; systemctl daemon-reload; }';

const dropInOf = ({ runner }: Machine): string =>
  `/etc/systemd/system/${runner.unit.name}.service.d/etcd-ts-blocked.conf`;

/**
 * Returns a warning if the drop-in cannot be written, as on a read-only /etc, because the cluster must come back anyway.
 * @param stateFile the block ends when this file is deleted
 */
export async function blockStart(machine: Machine, command: "restore" | "recover", stateFile: string): Promise<Report> {
  const { address, host, runner } = machine;
  const dropIn = [
    "[Unit]",
    `Description=${runner.unit.name}, blocked by an unfinished etcdctl cluster ${command}. For the next step, run etcdctl cluster doctor`,
    `RequiresMountsFor=${path.posix.dirname(stateFile)}`,
    `AssertPathExists=!${stateFile}`,
    "",
  ];
  const result = await host.run(shell(BLOCK, dropInOf(machine), dropIn.join("\n")));
  const text = `cannot keep ${runner.unit.name} from starting on ${address}, so do not reboot that host until this command has finished:`;
  return result.code !== 0 && [warning(text), errorsOf(result)];
}

/** Returns whether the drop-in keeps the unit from starting because of this file. */
export async function isBlockedBy(machine: Machine, stateFile: string): Promise<boolean> {
  const { stdout } = await machine.host.run(["cat", dropInOf(machine)]);
  return stdout.includes(`=!${stateFile}\n`) && machine.host.succeeds(["test", "-e", stateFile]);
}

export async function unblockStart(machine: Machine): Promise<void> {
  await machine.host.must(shell(UNBLOCK, dropInOf(machine)), `cannot remove ${dropInOf(machine)}`);
}
