// Finds the data directory in the settings of a stopped etcd, as far as they show it.
import { textAt } from "@etcd-ts/kubernetes";
import { linesOf } from "./execute.ts";
import type { Machine } from "./machine.ts";
import { readYaml } from "./settings.ts";

async function namedDataDir({ host, unit, controlPlane }: Machine): Promise<string> {
  if (controlPlane) return controlPlane.etcd.file("data-dir");
  // A wrapper may change the settings, and a container has other paths.
  if (!/argv\[\]=\S*\/etcd(?:-ts)? /.test(unit.execStart)) return "";
  const files = await Promise.all(unit.environmentFiles.map((file) => host.read(file)));
  if (unit.environmentFiles.some((file) => file.includes("*"))) return "";
  const assignments = [...unit.environment.split(" "), ...files.flatMap((text) => linesOf(text ?? ""))];

  const setting = (flag: string, variable: string): string => {
    const assignment = assignments.findLast((each) => new RegExp(`^\\s*"?${variable}\\s*=`).test(each)) ?? "";
    const assigned = /^\s*\w+\s*=\s*(["']?)(.*?)\1\s*$/.exec(assignment)?.[2] ?? "";
    // systemd does not show where a word with a space ends.
    if (!unit.execStart.includes(`-${flag}`)) return assigned;
    return new RegExp(`.* --?${flag}[= ](\\S+) [-;]`).exec(unit.execStart)?.[1] ?? "";
  };
  const config = setting("config-file", "ETCD_CONFIG_FILE");
  return config === "" ? setting("data-dir", "ETCD_DATA_DIR") : textAt(await readYaml(host, config), "data-dir");
}

/** Returns the directory on which etcd would start, if that is known, and is not the machine's. */
export async function otherDataDir(machine: Machine): Promise<string | undefined> {
  const named = await namedDataDir(machine);
  if (!named.startsWith("/") || named.includes("$")) return undefined;
  const { code, stdout } = await machine.host.run(["realpath", "-m", "--", named, machine.dataDir]);
  return code === 0 && new Set(linesOf(stdout)).size > 1 ? named : undefined;
}
