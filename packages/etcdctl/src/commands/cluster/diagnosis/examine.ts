// What the hosts and their members tell about a cluster, even if it has no leader, or has become several.
import { COMPARE_ARGUMENT, type ComparedCluster, type ComparisonAnswer, TRACE_ARGUMENT } from "@etcd-ts/cli";
import { askHost } from "../../../agent/ask.ts";
import type { MemberStatus, View } from "../../../agent/view.ts";
import { answerOf } from "../../../hosts/execute.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Session } from "../../../hosts/session.ts";
import { errorsOf, HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import type { Inventory } from "../common/connect.ts";
import { idOf, memberOf } from "../common/members.ts";

type Copy = ComparedCluster["copies"][number];

export interface HostState {
  readonly machine: Machine;
  /** What its own member answers. */
  readonly view: View | undefined;
  readonly status: MemberStatus | undefined;
  /** Undefined if it has no data, or if that is `unread`. */
  readonly copy: Copy | undefined;
  readonly unread: HostError | undefined;
}

/** A member that none of the hosts has. */
export interface MissingMember {
  readonly member: ComparedCluster["members"][number];
  /** Its peer URL or its client URL answers a host, or this machine. */
  readonly answers: boolean;
  readonly status: MemberStatus | undefined;
}

/** The hosts that have one history. Their IDs do not tell, because members on empty disks get the old ones again. */
export interface FoundCluster extends Pick<ComparedCluster, "id" | "hasKeys" | "hasQuorum" | "members"> {
  readonly hosts: readonly HostState[];
  /** The one with the newest data. */
  readonly source: HostState;
  /** An intact database that the WAL of a damaged source continues. */
  readonly base: { readonly machine: Machine; readonly database: string } | undefined;
  readonly absent: readonly MissingMember[];
  readonly hasLeader: boolean;
  readonly alarms: readonly string[];
}

export interface Outage {
  readonly hosts: readonly HostState[];
  /** Those that have never had a key count only if there is no other. */
  readonly sides: readonly FoundCluster[];
}

export const isServing = ({ status }: Pick<HostState, "status">): boolean => status?.leader !== undefined;
export const revisionOf = ({ status, machine }: HostState): number | undefined =>
  status?.revision ?? machine.data.revision;
export const addressesOf = (hosts: readonly HostState[]): string =>
  hosts.map(({ machine }) => machine.address).join(", ");
export const votersLeftOut = ({ absent }: FoundCluster): MissingMember[] =>
  absent.filter(({ member }) => !member.isLearner);
export const absentText = (absent: readonly MissingMember[]): string =>
  absent.map(({ member }) => `${member.name || member.id} (${member.peerURLs.join()})`).join(", ");

type MemberReply = Pick<HostState, "machine" | "view" | "status">;

/** Members that all serve one revision need no comparison, which would read their whole WALs. */
function asOneCluster(told: readonly MemberReply[]): ComparedCluster | undefined {
  const [first] = told;
  const isAlike = ({ view, status }: MemberReply): boolean =>
    status?.leader !== undefined &&
    view?.clusterId === first?.view?.clusterId &&
    status.revision === first?.status?.revision;
  if (!first?.status || !told.every(isAlike)) return undefined;
  const copies = told.map((_, at) => ({ at, sizeBytes: 0 }));
  const hasKeys = first.status.revision > 1;
  return {
    id: first.view?.clusterId,
    source: 0,
    hasKeys,
    hasQuorum: true,
    members: first.machine.data.members,
    copies,
  };
}

async function traceOf({ address, host, tools, dataDir, walDir = "" }: Machine): Promise<string> {
  const result = await host.run([...tools.etcdutl, TRACE_ARGUMENT, dataDir, walDir]);
  if (result.code !== 0) throw new HostError(`cannot read ${address}:${dataDir}`, errorsOf(result));
  return result.stdout;
}

async function compare(session: Session, told: readonly MemberReply[]) {
  const one = asOneCluster(told);
  if (one) return { traced: told, clusters: [one], traces: [] };

  const traces = await onAll(told, ({ machine }) => orHostError(traceOf(machine)));
  const texts = traces.filter((trace) => typeof trace === "string" && trace !== "");
  const traced = told.filter((_, i) => texts.includes(traces[i] ?? ""));
  if (texts.length === 0) return { traced, clusters: [], traces };
  const words = [...session.context.io.sibling("etcdutl"), COMPARE_ARGUMENT];
  const result = await session.network.here(words, { input: [texts.join("\n")], signal: session.signal });
  const answer = answerOf<ComparisonAnswer>(result);
  if (!answer) throw new HostError("cannot compare the data directories", errorsOf(result));
  return { traced, clusters: answer.clusters, traces };
}

/** A host stands for a member if it has its data, or would start in its place. */
function standsFor({ data, settings }: Machine, { id, name, peerURLs }: MissingMember["member"]): boolean {
  const own = settings.list("initial-advertise-peer-urls");
  return (
    data.member?.id === id ||
    own.some((url) => peerURLs.includes(url)) ||
    (name !== "default" && name !== "" && name === settings.flag("name"))
  );
}

/** Unreachable is not lost, so each host and this machine ask for the members that none of the hosts has. */
async function findAbsent(
  { machines, access }: Inventory,
  { id, members }: ComparedCluster,
  own: readonly HostState[],
) {
  const missing = members.filter((member) => !machines.some((machine) => standsFor(machine, member)));
  if (missing.length === 0) return [];
  const urls = missing.flatMap(({ peerURLs }) => peerURLs);
  const [dialled, fromHere, far] = await Promise.all([
    onAll(machines, (machine) => askHost(machine, "dial", { urls })),
    access.dialFromHere(urls),
    access.viewFromHere(missing.flatMap(({ clientURLs }) => clientURLs)),
  ]);
  const open = [...fromHere, ...urls.filter((_, i) => dialled.some((errors) => errors[i] === null))];
  const views = [far, ...own.map(({ view }) => view)].filter((view) => view?.clusterId === id);
  return missing.map((member): MissingMember => {
    const status = views.flatMap((view) => view?.members.find((each) => each.id === member.id)?.status ?? [])[0];
    return { member, status, answers: status !== undefined || member.peerURLs.some((url) => open.includes(url)) };
  });
}

/** Changes nothing. It verifies the data of each stopped member, and compares all as `etcdutl inspect` does. */
export async function examineOutage(session: Session, inventory: Inventory): Promise<Outage> {
  const told = await onAll(inventory.machines, async (machine): Promise<MemberReply> => {
    const view = machine.data.isRunning ? await inventory.access.viewOf(machine) : undefined;
    return { machine, view, status: view && memberOf(view, machine)?.status };
  });
  const { traced, clusters, traces } = await compare(session, told);
  const hosts = told.map((each, i): HostState => {
    const copy = clusters.flatMap(({ copies }) => copies).find(({ at }) => traced[at] === each);
    return { ...each, copy, unread: traces[i] instanceof HostError ? traces[i] : undefined };
  });

  const hostAt = (position: number): HostState => hosts.find(({ copy }) => copy?.at === position) as HostState;
  const withKeys = clusters.filter(({ hasKeys }) => hasKeys);
  const sides = await onAll(
    withKeys.length > 0 ? withKeys : clusters.slice(0, 1),
    async (cluster): Promise<FoundCluster> => {
      const { id, hasKeys, hasQuorum, members, base } = cluster;
      const own = cluster.copies.map(({ at }) => hostAt(at));
      const absent = await findAbsent(inventory, cluster, own);
      // A member may follow the leader of another history that has the same IDs.
      const foreignIds = hosts
        .filter((each) => !own.includes(each) && each.machine.data.isRunning)
        .map(({ machine }) => idOf(machine));
      const leaders = [...own, ...absent].flatMap(({ status }) => status?.leader ?? []);
      return {
        id,
        hasKeys,
        hasQuorum,
        members,
        hosts: hosts.filter((each) => own.includes(each)),
        source: hostAt(cluster.source),
        base: base && { machine: hostAt(base.copy).machine, database: base.database },
        absent,
        hasLeader: leaders.some(
          (leader) => !foreignIds.includes(leader) || own.some(({ machine }) => idOf(machine) === leader),
        ),
        alarms: [...new Set(own.flatMap(({ view }) => view?.alarms.map(({ alarm }) => alarm) ?? []))],
      };
    },
  );
  return { hosts, sides };
}
