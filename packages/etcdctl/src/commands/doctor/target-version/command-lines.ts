// Reads the settings of the members, for a change of version.
import { fetchPage, metricsUrl, NoHttpError } from "../../../members/metrics.ts";
import { type Connection, readDebugVars } from "../debug-vars.ts";
import { uncheckedPages } from "../grpc-only.ts";
import type { Examination, MemberMeasurements } from "../measurements.ts";
import { flagsOf } from "../../../members/etcd-flags.ts";

/** Asks a member of 3.5 or earlier whether the v2 API is on. Unlike `/health` and `/v2/keys`, this path logs no entry. */
async function askForV2(
  { endpoint, status }: MemberMeasurements,
  { tls, timeoutMs }: Connection,
): Promise<boolean | undefined> {
  if (endpoint === undefined || !status) return undefined;
  if (!/^3\.[0-5]\./.test(status.last.version)) return false;
  const url = metricsUrl(endpoint, tls).replace(/metrics$/, "v2/members");
  const page = await fetchPage(url, tls, timeoutMs).catch(() => undefined);
  if (page?.status === 404) return false;
  return page?.status === 200 && page.text.startsWith('{"members":') ? true : undefined;
}

export async function withTargetVersion(
  examination: Examination,
  targetVersion: string,
  connection: Connection,
): Promise<Examination> {
  const superseded = uncheckedPages(examination.members);
  const unchecked = examination.unchecked.filter((line) => !superseded.includes(line));
  const members: MemberMeasurements[] = [];
  const lacksV2 = targetVersion !== "3.5";
  for (const measured of examination.members) {
    const member = { ...measured, servesV2: lacksV2 ? await askForV2(measured, connection) : undefined };
    try {
      const { commandLine } = await readDebugVars(member, connection);
      members.push({ ...member, commandLine });
      const file = new Map(flagsOf(commandLine)).get("config-file");
      if (file) unchecked.push(`settings of ${member.name}: they are in ${file}`);
    } catch (error) {
      if (error instanceof NoHttpError && member.status) {
        members.push({ ...member, servesOnlyGrpc: true });
        continue;
      }
      members.push(member);
      unchecked.push(`flags of ${member.name}: ${(error as Error).message}`);
    }
    if (lacksV2 && member.status && member.servesV2 === undefined)
      unchecked.push(`whether ${member.name} serves the v2 API: /v2/members does not tell`);
  }
  unchecked.push(...uncheckedPages(members, { needsSettings: true }));
  unchecked.push("environment variables and configuration files: a member shows only its command line");
  return { ...examination, members, unchecked, targetVersion };
}
