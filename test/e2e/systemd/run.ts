/** Boots the machine for each part of testdata/trial.sh. */
import path from "node:path";
import { temporaryFolder } from "../harness/processes.ts";
import { boot, installDebian, writeDisk } from "./image.ts";

/** The parts of each scenario. Scenarios run in this order on the same disk, and the last leaves its units installed. */
export const SCENARIOS: Readonly<Record<string, readonly string[]>> = {
  upgrade: ["upgrade"],
  debian: ["debian"],
  disks: ["install", "reboot"],
};

/** Returns whether every check has passed. @param debian folder of the installed system; undefined for a temporary one */
export async function runTrial(names: readonly string[], debian: string | undefined): Promise<boolean> {
  using folder = temporaryFolder("systemd");
  const system = debian ?? path.join(folder.path, "debian");
  installDebian(system);
  const disk = writeDisk(system, folder.path);
  const parts = Object.entries(SCENARIOS).flatMap(([name, own]) => (names.includes(name) ? own : []));
  const lines: string[] = [];
  for (const part of parts) {
    await boot(system, disk, part, (line) => {
      lines.push(line);
      console.log(line);
    });
  }
  const count = (start: string): number => lines.filter((line) => line.startsWith(start)).length;
  const failed = count("FAILED: ") + parts.length - count("the part is complete");
  console.log(`${count("ok: ")} passed, ${failed} failed`);
  return failed === 0;
}
