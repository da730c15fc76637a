// The table of hosts, and the choice between clusters, as `cluster doctor` and `cluster recover` print them.
import { commandLine, humanBytes, type Report, sentence, table, terminalText } from "@etcd-ts/cli";
import { addressesOf, isServing, revisionOf, type HostState, type FoundCluster } from "./examine.ts";
import { idOf } from "../common/members.ts";
import type { Invocation } from "../common/invocation.ts";

/** Undefined is unknown. */
export interface Row {
  readonly host: string;
  readonly member?: string | undefined;
  readonly state: "leads" | "serves" | "no leader" | "silent" | "runs" | "stopped" | "unreachable" | "unknown";
  readonly release?: string | undefined;
  readonly revision?: number | undefined;
  /** `intact` is known only of a stopped member. */
  readonly data?: string | undefined;
  readonly freeBytes?: number | undefined;
}

function stateOf(seen: HostState): Row["state"] {
  const { machine, status } = seen;
  if (isServing(seen)) return status?.leader === idOf(machine) ? "leads" : "serves";
  if (status) return "no leader";
  return machine.data.isRunning ? "silent" : "stopped";
}

function dataOf(seen: HostState, sides: readonly FoundCluster[]): string | undefined {
  const { machine, copy, unread } = seen;
  const at = sides.findIndex(({ hosts }) => hosts.includes(seen));
  if (unread) return undefined;
  if (at < 0) return "empty";
  const problem = copy?.problem === "outdated" && isServing(seen) ? undefined : copy?.problem;
  const state = problem ?? (machine.data.isRunning ? "in use" : "intact");
  return sides.length > 1 ? `${state}, cluster ${at + 1}` : state;
}

export function rowOf(seen: HostState, sides: readonly FoundCluster[]): Row {
  const { address, data, settings, release } = seen.machine;
  return {
    host: address,
    member: data.member?.name || settings.flag("name") || undefined,
    state: stateOf(seen),
    release: release?.own ? `etcd-ts ${release.own}` : (seen.status?.version ?? release?.version),
    revision: revisionOf(seen),
    data: dataOf(seen, sides),
  };
}

export function hostsTable(rows: readonly Row[]): Report {
  const hasDisks = rows.some(({ freeBytes }) => freeBytes !== undefined);
  const cells = rows.map(({ host, member, state, release, revision, data, freeBytes }) => [
    ...[host, member, state, release, revision, data].map((cell) => String(cell ?? "?")),
    ...(hasDisks ? [freeBytes === undefined ? "?" : humanBytes(freeBytes)] : []),
  ]);
  const header = ["HOST", "MEMBER", "STATE", "RELEASE", "REVISION", "DATA", ...(hasDisks ? ["DISK FREE"] : [])];
  const lines = [header, ...cells.map((row) => row.map((cell) => terminalText(cell)))];
  const widths = header.map((_, i) => Math.max(...lines.map((line) => line[i]?.length ?? 0)));
  return table(
    lines.map((line) =>
      line
        .map((cell, i) => cell.padEnd(widths[i] ?? 0))
        .join("  ")
        .trimEnd(),
    ),
  );
}

export const CHOOSE =
  "Each may have writes that another lacks, and a revision does not tell which one your clients need. The data of all is kept.";

export const choicesOf = (sides: readonly FoundCluster[], hosts: readonly HostState[], invocation: Invocation) =>
  sides.map(({ hosts: own, source, hasLeader }, i) => ({
    text: `To go on with cluster ${i + 1}, on ${addressesOf(own)}, at revision ${revisionOf(source) ?? "?"}${hasLeader ? ", which has a leader" : ""}:`,
    command: invocation.with({
      command: "recover",
      hosts: hosts.map(({ machine }) => machine),
      flags: [`--from=${source.machine.address}`],
    }),
  }));

export const stepsReport = (
  steps: readonly { readonly text: string; readonly command?: readonly string[] }[],
): Report => steps.map(({ text, command }) => [sentence(text), command && commandLine(command)]);
