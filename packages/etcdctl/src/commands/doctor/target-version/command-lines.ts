// Reads the command lines of the members, for `doctor --target-version`.
import { hexId } from "@etcd-ts/cli";
import { fetchPage, metricsUrl } from "../../../cluster/metrics.ts";
import type { Connected } from "../../../context.ts";
import type { Examination, MemberMeasurements } from "../measurements.ts";
import { flagsOf } from "./flags.ts";

type Connection = Pick<Connected, "tls" | "timeoutMs">;

export async function withTargetVersion(
  examination: Examination,
  targetVersion: string,
  connection: Connection,
): Promise<Examination> {
  const unchecked = [...examination.unchecked];
  const members: MemberMeasurements[] = [];
  for (const member of examination.members) {
    try {
      const commandLine = await readCommandLine(member, connection);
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

async function readCommandLine(
  { id, endpoint, status, metrics }: MemberMeasurements,
  { tls, timeoutMs }: Connection,
): Promise<readonly string[]> {
  if (endpoint === undefined || !(status ?? metrics)) throw new Error("it does not answer");
  const url = metricsUrl(endpoint, tls).replace(/metrics$/, "debug/vars");
  const page = await fetchPage(url, tls, timeoutMs);
  if (page.status !== 200) throw new Error(`${url} answers with status ${page.status}`);
  const { cmdline, "raft.status": raft }: { cmdline?: unknown; "raft.status"?: { id?: unknown } } = JSON.parse(
    page.text,
  );
  // A proxy shows its own command line, and a load balancer that of any member.
  if (!Array.isArray(cmdline) || (id !== undefined && raft?.id !== hexId(id)))
    throw new Error(`another process answers at ${url}`);
  return cmdline.map(String);
}
