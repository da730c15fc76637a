// The other units that a restore or a recovery must stop: those that depend on etcd, Patroni, and those of --stop.
import { type Report, sentence, warning } from "@etcd-ts/cli";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import type { Machine } from "../../../hosts/machine.ts";
import {
  findPatronis,
  isOfScope,
  isReplica,
  mayUseCluster,
  type Patroni,
  type PatroniMember,
  progressOf,
} from "../../../hosts/patroni.ts";
import { hostOf } from "../../../members/member-urls.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import {
  dependentsOf,
  inactiveOf,
  listServices,
  namesOf,
  showUnit,
  stopUnits,
  type Unit,
} from "../../../hosts/systemd.ts";
import type { StoppedUnits } from "./record.ts";
import { type FoundMembers, findMembers } from "./patroni-search.ts";
import { type Start, startLines } from "../common/stop-start.ts";

/** Those of one host. */
export interface Dependents extends Pick<StoppedUnits, "restarted" | "held"> {
  readonly machine: Machine;
  /** Those that use this cluster. They are among the held units. */
  readonly patronis: readonly Patroni[];
  /** The units of Patronis that use another store, and so keep running. */
  readonly unrelated: readonly string[];
}

export interface AllDependents {
  readonly hosts: readonly Dependents[];
  /** The members of Patroni that the data names, and that none of the hosts has. */
  readonly elsewhere: readonly PatroniMember[];
  readonly search: FoundMembers;
}

const unique = <T>(all: readonly T[]): T[] => [...new Set(all)];

/** A name also stands for the running instances of its template, such as patroni@17-main. */
async function unitsNamed({ host }: Machine, name: string): Promise<Unit[]> {
  const unit = await showUnit(host, name);
  const instances = name.includes("@") ? [] : await listServices(host, `${unit.name}@*`);
  return [...(unit.isLoaded ? [unit] : []), ...instances.filter(({ isRunning }) => isRunning)];
}

/**
 * Changes nothing.
 * @param stopNames the values of --stop
 * @param holder has the snapshot, if there is one yet
 */
export async function findDependents(
  machines: readonly Machine[],
  stopNames: readonly string[],
  access: ClusterAccess,
  holder = machines[0] as Machine,
): Promise<AllDependents> {
  const surveys = await onAll(machines, async (machine) => {
    const named = new Map<string, Unit[]>();
    for (const name of stopNames) named.set(name, await unitsNamed(machine, name));
    const dependents = await dependentsOf(machine.host, [machine.runner.unit], "all");
    const patronis = await findPatronis(machine, [...dependents, ...[...named.values()].flat()]);
    return { machine, named, dependents, patronis };
  });
  const unknown = stopNames.find((name) => surveys.every(({ named }) => named.get(name)?.length === 0));
  if (unknown !== undefined) throw new HostError(`no host has the unit ${unknown}`);

  const local = surveys.flatMap(({ patronis }) => patronis);
  const search = await findMembers(machines, access, holder);
  const { members } = search;
  const addresses = machines.flatMap(({ address, data }) => [
    address,
    ...data.members.flatMap(({ peerURLs, clientURLs }) => [...peerURLs, ...clientURLs]),
  ]);
  const clusterHosts = [...addresses, ...access.endpoints.split(",")].map(hostOf);

  const hosts = await onAll(surveys, async ({ machine, named, dependents, patronis }): Promise<Dependents> => {
    const using = patronis.filter((patroni) => mayUseCluster(patroni, clusterHosts, members));
    const roots = [...using.map(({ unit }) => unit), ...[...named.values()].flat()];
    // The start of a unit that needs a held one would start that too.
    const held = unique(namesOf([...roots, ...(await dependentsOf(machine.host, roots, "all"))]));
    const restarted = namesOf(dependents).filter((name) => !held.includes(name));
    const running = namesOf(patronis.map(({ unit }) => unit).filter(({ isRunning }) => isRunning));
    const unrelated = running.filter((name) => !held.includes(name) && !restarted.includes(name));
    return { machine, held, restarted, patronis: using, unrelated };
  });

  const isLocal = (member: PatroniMember): boolean =>
    local.some((each) => isOfScope(each, member) && each.name === member.name);
  const byKey = new Map(members.map((member) => [`${member.namespace}${member.scope}/${member.name}`, member]));
  return { hosts, search, elsewhere: [...byKey.values()].filter((member) => !isLocal(member)) };
}

/** Adds the units that an unfinished restore has stopped. */
export function withEarlier(clients: Dependents, earlier: StoppedUnits | undefined): Dependents {
  const held = unique([...clients.held, ...(earlier?.held ?? [])]);
  const restarted = unique([...clients.restarted, ...(earlier?.restarted ?? [])]);
  return { ...clients, held, restarted: restarted.filter((name) => !held.includes(name)) };
}

export const dependentsReport = ({ restarted, held, unrelated }: Dependents): Report => [
  restarted.length > 0 && sentence(`Stopped with etcd, and started again: ${restarted.join(", ")}`, { lead: "  " }),
  held.length > 0 && sentence(`Stopped first, and left stopped: ${held.join(", ")}`, { lead: "  " }),
  unrelated.map((name) =>
    sentence(`${name} keeps running, because its settings name another store. If that is wrong, add --stop ${name}.`, {
      lead: "  ",
    }),
  ),
];

export const elsewhereReport = ({ elsewhere, search }: AllDependents): Report => [
  search.failures.map(({ message, details }) => [warning(`${message}.`), details]),
  elsewhere.length > 0 &&
    warning(
      `the data names members of Patroni that were not found on these hosts: ${elsewhere.map(({ scope, name }) => `${name} (${scope})`).join(", ")}. ` +
        "Stop Patroni there by hand before you continue, replicas first, or PostgreSQL can lose committed rows.",
    ),
];

/** Stops Patroni's replicas before its primaries, so that none takes over, and then all else at once. */
export async function stopDependents(hosts: readonly Dependents[], say: (line: Report) => void): Promise<void> {
  const stop = ({ host }: Machine, names: readonly string[]): Promise<void> => {
    if (names.length > 0) say(sentence(`Stopping ${names.join(", ")} on ${host.address}`));
    return stopUnits(host.uninterrupted, names);
  };

  const rest = await onAll(hosts, async ({ machine, patronis, held, restarted }) => {
    const replicas: string[] = [];
    for (const patroni of patronis) if (await isReplica(machine.host, patroni)) replicas.push(patroni.unit.name);
    await stop(machine, replicas);
    return { machine, names: [...held, ...restarted].filter((name) => !replicas.includes(name)) };
  });
  await onAll(rest, ({ machine, names }) => stop(machine, names));
}

/** The order in which the operator starts the held units. */
export interface Restart {
  /** Those of the last primaries. Empty without Patroni, or if they are unknown. */
  readonly first: readonly Start[];
  readonly later: readonly Start[];
  readonly hasPatroni: boolean;
}

/** Call it when Patroni has stopped. Without etcd, even the primary runs as a replica, so the roles alone do not tell. */
export async function planRestart(
  hosts: readonly Pick<Dependents, "machine" | "held" | "patronis">[],
): Promise<Restart> {
  const all = hosts.flatMap(({ machine, patronis }) => patronis.map((patroni) => ({ machine, patroni })));
  const ranked = await onAll(all, async (each) => ({
    ...each,
    progress: await progressOf(each.machine.host, each.patroni),
  }));
  const isKnown = ranked.every(({ progress }) => progress !== undefined);
  ranked.sort((a, b) => Number(a.progress! < b.progress!) - Number(a.progress! > b.progress!));
  const primaries = isKnown
    ? ranked.filter((each) => each === ranked.find(({ patroni }) => isOfScope(patroni, each.patroni)))
    : [];

  const startsOf = (isFirst: boolean): Start[] =>
    hosts.flatMap(({ machine, held }) => {
      const isPrimary = (name: string): boolean =>
        primaries.some((each) => each.machine === machine && each.patroni.unit.name === name);
      const units = held.filter((name) => isPrimary(name) === isFirst);
      return units.length > 0 ? { host: machine.address, units } : [];
    });
  return { first: startsOf(true), later: startsOf(false), hasPatroni: all.length > 0 };
}

/** After an interruption, the operator may have started some. */
export async function stillStopped(restart: Restart, machines: readonly Machine[]): Promise<Restart> {
  const narrow = async (starts: readonly Start[]): Promise<Start[]> => {
    const all = await onAll(starts, async ({ host, units }) => {
      const machine = machines.find(({ address }) => address === host);
      return { host, units: machine ? await inactiveOf(machine.host, units).catch(() => units) : units };
    });
    return all.filter(({ units }) => units.length > 0);
  };
  return { ...restart, first: await narrow(restart.first), later: await narrow(restart.later) };
}

const FIND_PRIMARY =
  "Compare `pg_controldata` on all hosts: the last primary has the highest TimeLineID, and among those the highest checkpoint location.";

export function restartReport(
  { first, later, hasPatroni }: Restart,
  { mayBeElsewhere, hasOldLeaderKeys }: Readonly<Record<"mayBeElsewhere" | "hasOldLeaderKeys", boolean>>,
): Report {
  const keys = hasOldLeaderKeys && sentence("If the snapshot has old leader keys of theirs, delete those first.");
  if (first.length > 0 && !mayBeElsewhere) {
    return [
      sentence("Patroni is still stopped. Start it first on this host, which has the last primary's data, as root:"),
      startLines(first),
      later.length > 0 && [
        sentence("When `patronictl list` shows that host as the leader, start the others:"),
        startLines(later),
      ],
      keys,
    ];
  }

  const starts = [...first, ...later];
  const isPatroni = hasPatroni || mayBeElsewhere;
  return [
    starts.length > 0 && [sentence("Still stopped:"), startLines(starts)],
    isPatroni && sentence(`Start Patroni's last primary first, and the others when it leads. ${FIND_PRIMARY}`),
    !isPatroni && starts.length > 0 && sentence("Start the last leader first, and the others when it leads."),
    (isPatroni || starts.length > 0) && keys,
  ];
}
