// Reads the command lines of the members, for `doctor --target-version`.
import { type Connection, readDebugVars } from "../debug-vars.ts";
import type { Examination, MemberMeasurements } from "../measurements.ts";
import { flagsOf } from "./flags.ts";

export async function withTargetVersion(
  examination: Examination,
  targetVersion: string,
  connection: Connection,
): Promise<Examination> {
  const unchecked = [...examination.unchecked];
  const members: MemberMeasurements[] = [];
  for (const member of examination.members) {
    try {
      const { commandLine } = await readDebugVars(member, connection);
      members.push({ ...member, commandLine });
      const file = new Map(flagsOf(commandLine)).get("config-file");
      if (file) unchecked.push(`settings of ${member.name}: they are in ${file}`);
    } catch (error) {
      members.push(member);
      unchecked.push(`flags of ${member.name}: ${(error as Error).message}`);
    }
  }
  unchecked.push("environment variables and configuration files: a member shows only its command line");
  return { ...examination, members, unchecked, targetVersion };
}
