// Keeps units from starting, also after a reboot, for as long as a file exists.
import path from "node:path";
import type { Result } from "./execute.ts";
import type { Machine } from "./machine.ts";
import { shell } from "./network.ts";

const UNITS = "/etc/systemd/system";
const DROP_IN = "etcd-ts-blocked.conf";
const UNIT_TYPE = /\.(?:socket|timer|path|target|mount|automount|scope)$/;

/** Its arguments are the assertion, the drop-in of etcd's unit, the content of a drop-in or nothing, and the drop-ins to keep. */
const SET_BLOCKS = `assertion=$1 own=$2 content=$3 changed= code=0; shift 3
for file in ${UNITS}/*.d/${DROP_IN}; do
  for kept; do [ "$kept" != "$file" ] || continue 2; done
  [ "$file" = "$own" ] || grep -qsxF -e "$assertion" "$file" || continue
  changed=1
  rm "$file" && { rmdir "\${file%/*}" 2>/dev/null; sync ${UNITS}; } || code=1
done
for file; do
  [ -n "$content" ] && [ "$(cat "$file" 2>/dev/null)" != "$content" ] || continue
  changed=1
  mkdir -p "\${file%/*}" && printf '%s\\n' "$content" >"$file" && sync "$file" "\${file%/*}" ${UNITS} || code=1
done
[ -z "$changed" ] || systemctl daemon-reload || code=1
exit $code`;

type Place = Pick<Machine, "host" | "runner">;

const dropInOf = (unit: string): string => `${UNITS}/${unit}${UNIT_TYPE.test(unit) ? "" : ".service"}.d/${DROP_IN}`;

const assertionOf = (stateFile: string): string => `AssertPathExists=!${stateFile}`;

/**
 * Blocks these units because of the file. It lifts the file's other blocks, and any other one of etcd's unit.
 * @param options.onlyLifts it writes no drop-in that is missing
 */
export function setBlocks(
  { host, runner }: Place,
  stateFile: string,
  units: readonly string[],
  { onlyLifts = false }: { readonly onlyLifts?: boolean } = {},
): Promise<Result> {
  const lines = [
    "[Unit]",
    "Description=%N, blocked by an unfinished restore or recovery of etcd. For the next step, run etcdctl cluster doctor",
    `RequiresMountsFor=${path.posix.dirname(stateFile)}`,
    assertionOf(stateFile),
  ];
  const content = onlyLifts ? "" : lines.join("\n");
  const own = dropInOf(runner.unit.name);
  return host.run(shell(SET_BLOCKS, assertionOf(stateFile), own, content, ...units.map(dropInOf)));
}

/** Returns whether the drop-in of etcd's unit names this file. */
export async function isBlockedBy({ host, runner }: Place, stateFile: string): Promise<boolean> {
  const { stdout } = await host.run(["cat", dropInOf(runner.unit.name)]);
  return stdout.split("\n").includes(assertionOf(stateFile));
}
