// Reads what a member tells about its process and its raft node at /debug/vars.
import { hexId } from "@etcd-ts/cli";
import { fetchPage, metricsUrl } from "../../members/metrics.ts";
import type { Connected } from "../../context.ts";
import type { MemberMeasurements } from "./measurements.ts";

export type Connection = Pick<Connected, "tls" | "timeoutMs">;

interface Page {
  readonly cmdline?: unknown;
  readonly "raft.status"?: { readonly id?: unknown; readonly progress?: object };
}

export interface DebugVars {
  readonly commandLine: readonly string[];
  /** The hexadecimal IDs of raft's voters and learners. Only the leader lists them. */
  readonly raftIds: readonly string[];
}

export async function readDebugVars(
  { id, endpoint, status, metrics, answeredBy }: MemberMeasurements,
  { tls, timeoutMs }: Connection,
): Promise<DebugVars> {
  if (endpoint === undefined || !(status ?? metrics ?? answeredBy)) throw new Error("it does not answer");
  const url = metricsUrl(endpoint, tls).replace(/metrics$/, "debug/vars");
  const page = await fetchPage(url, tls, timeoutMs);
  if (page.status !== 200) throw new Error(`${url} answers with status ${page.status}`);
  const { cmdline, "raft.status": raft }: Page = JSON.parse(page.text);
  // A proxy shows its own command line, and a load balancer that of any member.
  if (!Array.isArray(cmdline) || (id !== undefined && raft?.id !== hexId(id)))
    throw new Error(`another process answers at ${url}`);
  return { commandLine: cmdline.map(String), raftIds: Object.keys(raft?.progress ?? {}) };
}

/** Adds the command line of each member that shows it. */
export const withCommandLines = (
  members: readonly MemberMeasurements[],
  connection: Connection,
): Promise<MemberMeasurements[]> =>
  Promise.all(
    members.map(async (member) => {
      const vars = await readDebugVars(member, connection).catch(() => undefined);
      return vars ? { ...member, commandLine: vars.commandLine } : member;
    }),
  );
