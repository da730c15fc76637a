// The table of hosts, as `cluster doctor` and `cluster recover` print it.
import { alignColumns, humanBytes, type Report, table } from "@etcd-ts/cli";
import { idOf } from "../common/members.ts";
import { knowsLeader } from "../common/quorum.ts";
import { type HostState, type MissingMember, type Outage, revisionOf } from "./facts.ts";

/** A text, with the command or the lines that follow it. */
export interface Paragraph {
  readonly text: string;
  readonly command?: string | readonly string[] | undefined;
  readonly details?: Report;
}

/** Undefined is unknown. */
export interface Row {
  readonly host: string;
  readonly member?: string | undefined;
  readonly state:
    | "leads"
    | "serves"
    | "stalled"
    | "no leader"
    | "silent"
    | "runs"
    | "stopped"
    | "unreachable"
    | "unknown";
  readonly release?: string | undefined;
  readonly revision?: number | undefined;
  /** `intact` is known only of a stopped member. */
  readonly data?: string | undefined;
  readonly freeBytes?: number | undefined;
}

export const addressesOf = (hosts: readonly HostState[]): string =>
  hosts.map(({ machine }) => machine.address).join(", ");

export const membersText = (members: readonly Pick<MissingMember, "member">[]): string =>
  members.map(({ member }) => `${member.name || member.id} (${member.peerURLs.join()})`).join(", ");

function stateOf(host: HostState): Row["state"] {
  const { machine, status, view } = host;
  if (host.isStalled) return "stalled";
  if (knowsLeader(host)) return status?.leader === idOf(machine) ? "leads" : "serves";
  if (status) return "no leader";
  if (!machine.data.isRunning) return "stopped";
  return view?.isLoginRefused ? "runs" : "silent";
}

function dataOf(host: HostState, { clusters }: Outage): string | undefined {
  const { machine, copy, readError } = host;
  const at = clusters.findIndex(({ hosts }) => hosts.includes(host));
  if (host.missingMounts.length > 0) return "not mounted";
  if (readError) return undefined;
  if (at < 0) return "empty";
  const problem = copy?.problem === "outdated" && knowsLeader(host) ? undefined : copy?.problem;
  const state = problem ?? (machine.data.isRunning ? "in use" : "intact");
  return clusters.length > 1 ? `${state}, cluster ${at + 1}` : state;
}

export function rowOf(host: HostState, outage: Outage): Row {
  const { address, data, settings, release } = host.machine;
  return {
    host: address,
    member: data.member?.name || settings.flag("name") || undefined,
    state: stateOf(host),
    release: release?.own ? `etcd-ts ${release.own}` : (host.status?.version ?? release?.version),
    revision: revisionOf(host),
    data: dataOf(host, outage),
  };
}

export function hostsTable(rows: readonly Row[]): Report {
  const hasDisks = rows.some(({ freeBytes }) => freeBytes !== undefined);
  const cells = rows.map(({ host, member, state, release, revision, data, freeBytes }) => [
    ...[host, member, state, release, revision, data].map((cell) => String(cell ?? "?")),
    ...(hasDisks ? [freeBytes === undefined ? "?" : humanBytes(freeBytes)] : []),
  ]);
  const header = ["HOST", "MEMBER", "STATE", "RELEASE", "REVISION", "DATA", ...(hasDisks ? ["DISK FREE"] : [])];
  return table(alignColumns([header, ...cells], "padEnd"));
}
