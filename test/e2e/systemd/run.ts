/** Boots the machine, which runs testdata/trial.sh. */
import path from "node:path";
import { temporaryFolder } from "../harness/processes.ts";
import { boot, installDebian, writeDisk } from "./image.ts";

/** They run in this order on the same disk, because the last leaves its units installed. */
export const SCENARIOS = { upgrade: true, debian: true, disks: true };

/** Returns whether every check has passed. @param debian folder of the installed system; undefined for a temporary one */
export async function runTrial(names: readonly string[], debian: string | undefined): Promise<boolean> {
  using folder = temporaryFolder("systemd");
  const system = debian ?? path.join(folder.path, "debian");
  installDebian(system);
  const disk = writeDisk(system, folder.path);
  const chosen = Object.keys(SCENARIOS).filter((name) => names.includes(name));
  const boots = chosen.includes("disks") ? [chosen, ["reboot"]] : [chosen];
  const lines: string[] = [];
  for (const parts of boots) {
    await boot(system, disk, parts, (line) => {
      lines.push(line);
      console.log(line);
    });
  }
  const count = (start: string): number => lines.filter((line) => line.startsWith(start)).length;
  const failed = count("FAILED: ") + boots.length - count("this boot is complete");
  console.log(`${count("ok: ")} passed, ${failed} failed`);
  return failed === 0;
}
