// The causes of an outage that `cluster doctor` lists for each host, and what they mean for the next step.
import { commandLine, humanBytes, type Report, sentence } from "@etcd-ts/cli";
import { freeBytesOn } from "../../../hosts/free-space.ts";
import { type Machine, requireUnit } from "../../../hosts/machine.ts";
import { missingMountReport } from "../../../hosts/mounts.ts";
import type { Host } from "../../../hosts/network.ts";
import { editedUnit, failedHandshakes, obstaclesInFiles, obstaclesToRelease } from "../../../hosts/next-start.ts";
import { type Obstacle, stops } from "../../../hosts/obstacles.ts";
import { lastErrorIn } from "../../../hosts/runner.ts";
import { HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import { showUnit, type Unit } from "../../../hosts/systemd.ts";
import { knowsLeader } from "../common/quorum.ts";
import { type FoundCluster, type HostState, isRunning, type Outage } from "./facts.ts";
import { membersText } from "./report.ts";

/** etcd allocates one segment of its WAL at each start. */
const WAL_SEGMENT_BYTES = 64_000_000;
/** As etcd and its parser of flags write it. */
const WRONG_SETTING = /failed to verify flags|invalid value|flag provided but not/;

export interface Cause {
  /** Undefined if it concerns the cluster. */
  readonly host?: string | undefined;
  readonly text: string;
  readonly details?: Report;
  /** Equal for the same cause on several hosts. */
  readonly key?: string | undefined;
  /** `fix`: no step helps before the operator has fixed it. */
  readonly needs?: "disk space" | "fix" | undefined;
}

export const causeOf = (host: string | undefined, { message, details }: HostError): Cause => ({
  host,
  text: `Error: ${message}.`,
  details,
  needs: "fix",
});

export async function fullDisk(host: Host, directory: string): Promise<Cause[]> {
  const freeBytes = await freeBytesOn(host, directory);
  if (freeBytes === undefined || freeBytes >= WAL_SEGMENT_BYTES) return [];
  const text = `${host.address}:${directory} has ${humanBytes(freeBytes)} free, and etcd needs ${humanBytes(WAL_SEGMENT_BYTES)} to start.`;
  return [{ host: host.address, text, needs: "disk space" }];
}

/** Returns why a stopped member has ended, from its log, or else from systemd. */
export function exitCauses(host: string, log: string, { kill, restarts }: Unit, databaseBytes?: number): Cause[] {
  const error = lastErrorIn(log);
  if (error !== undefined) {
    const needs = WRONG_SETTING.test(log) ? "fix" : undefined;
    return [{ host, text: `etcd on ${host} last exited with: ${error}`, key: `exit ${error}`, needs }];
  }
  if (!kill) return [];

  const limit = kill.memoryMax === undefined ? "" : ` Its unit's MemoryMax is ${humanBytes(kill.memoryMax)}.`;
  const size = databaseBytes ? ` Its database has ${humanBytes(databaseBytes)}.` : "";
  const text = kill.isOutOfMemory
    ? `etcd on ${host} was killed because it ran out of memory.${limit}${size}`
    : `etcd on ${host} was killed by signal ${kill.signal}. If nobody has sent that, look for the OOM killer in \`journalctl -k\`.`;
  return [{ host, text: `${text}${restarts > 0 ? ` systemd has restarted it ${restarts} times.` : ""}` }];
}

/** Root's files harm only if etcd has failed on them, because an access list may let its user in. */
async function ownedByRoot({ machine, lastLog }: HostState): Promise<Cause[]> {
  const { address, host, runner, dataDir, walDir } = machine;
  const user = runner.unit.account?.user;
  if (!user || user === "root" || !/permission denied/i.test(lastLog)) return [];
  const directories = [dataDir, ...(walDir ? [walDir] : [])];
  const test = ["-maxdepth", "3", "-name", "lost+found", "-prune", "-o", "-user", "root", "-print", "-quit"];
  const file = (await host.run(["find", "-H", ...directories, ...test])).stdout.trim();
  if (file === "") return [];
  const text = `Root owns ${address}:${file}, but etcd runs as ${user}. Run as root there:`;
  return [{ host: address, text, details: commandLine(["chown", "-RH", `${user}:`, ...directories]), needs: "fix" }];
}

/** A member that is up at each look may still be killed in between. */
async function restartsMeanwhile({ address, host, runner }: Machine): Promise<Cause[]> {
  if (!("unit" in runner.source) || !(runner.unit.restarts > 0)) return [];
  const { restarts } = await showUnit(host, runner.unit.name);
  if (restarts <= runner.unit.restarts) return [];
  const text = `etcd on ${address} keeps restarting: ${restarts} times so far, also during this check. \`journalctl -u ${runner.unit.name}\` there says why.`;
  return [{ host: address, text, needs: "fix" }];
}

const clusterOf = (host: HostState, { clusters }: Outage): FoundCluster | undefined =>
  clusters.find(({ hosts }) => hosts.includes(host));

/** A host without data has no start to check, because a join or a recovery does that for it. */
async function ownObstacles(host: HostState, outage: Outage): Promise<Obstacle[]> {
  const { machine, status, copy, newPeerUrls } = host;
  const cluster = clusterOf(host, outage);
  if (!cluster) return [];
  requireUnit(machine);

  const peerUrls = cluster.members.length > 1 ? (newPeerUrls ?? machine.data.member?.peerURLs ?? []) : [];
  const version = status?.version ?? cluster.hosts.find(knowsLeader)?.status?.version;
  const found = await Promise.all([
    obstaclesInFiles([{ machine, peerUrls }]),
    // The release cannot be checked against damaged data.
    copy?.problem === "damaged" ? [] : obstaclesToRelease(machine, version),
  ]);
  return found.flat();
}

/** @param suspects hosts whose own fault is listed, which explains their failed handshakes too */
async function handshakeObstacles(
  host: HostState,
  outage: Outage,
  suspects: readonly HostState[],
): Promise<Obstacle[]> {
  const cluster = clusterOf(host, outage);
  if (!cluster || suspects.includes(host)) return [];
  const others = cluster.hosts.filter((each) => each !== host && isRunning(each) && !suspects.includes(each));
  const members = [
    ...cluster.members.filter(({ id }) => others.some(({ machine }) => machine.data.member?.id === id)),
    ...cluster.missing.flatMap(({ member, answers }) => (answers ? member : [])),
  ];
  const failed = await failedHandshakes(
    host.machine,
    members.map(({ name, peerURLs }) => ({ name, peerUrls: [...peerURLs] })),
  );
  return failed.length === members.length ? failed : failed.map((each) => ({ ...each, weight: "doubt" }));
}

function mountCauses(host: HostState, outage: Outage): Cause[] {
  const cluster = clusterOf(host, outage);
  const isOnlyOrMounted =
    outage.clusters.length === 1 || cluster?.hosts.some(({ missingMounts }) => missingMounts.length === 0);
  const mayServeCurrentData = Boolean(knowsLeader(host) && cluster?.hasKeys && isOnlyOrMounted);
  return host.missingMounts.map((mount) => ({
    ...missingMountReport(host.machine, mount, mayServeCurrentData),
    host: host.machine.address,
  }));
}

function stateCauses(
  { machine, view, status, readError, hasDamagedWal, newPeerUrls }: HostState,
  isExplained: boolean,
): Cause[] {
  const { address: host, data } = machine;
  const [failure] = data.isRunning && !status && !isExplained ? (view?.failures ?? []) : [];
  const texts = [
    failure !== undefined &&
      `etcd on ${host} is running, but ${view?.isLoginRefused ? "refuses the login" : "does not answer"} at ${failure}`,
    hasDamagedWal && `The WAL on ${host} is damaged or incomplete, so that member would not start again.`,
    newPeerUrls &&
      `The member list has ${data.member?.peerURLs} for ${host}, but its address has changed to ${newPeerUrls}.`,
  ];
  return [
    ...(readError && !hasDamagedWal ? [{ ...causeOf(host, readError), needs: undefined }] : []),
    ...texts.flatMap((text) => (text ? { host, text } : [])),
  ];
}

const clusterCauses = ({ clusters }: Outage): Cause[] =>
  clusters.flatMap(({ missing, alarms }) => [
    ...missing.map((each) => {
      const running = each.status?.isServing ? "serves" : "is running";
      const state = each.answers
        ? `${running}, but its host was not examined`
        : "does not answer, and its host was not examined";
      return { text: `Member ${membersText([each])} ${state}.` };
    }),
    ...alarms.map((alarm) => ({ text: `The alarm ${alarm} is raised.` })),
  ]);

export async function findCauses(outage: Outage): Promise<Cause[]> {
  const { hosts } = outage;
  const own = await onAll(hosts, (host) => orHostError(ownObstacles(host, outage)));
  const suspects = hosts.filter((host, i) => host.newPeerUrls || own[i] instanceof HostError || own[i]?.length);

  const all = await onAll([...hosts.entries()], async ([i, host]): Promise<Cause[]> => {
    const { machine, lastLog, copy } = host;
    const { address, runner, dataDir, walDir } = machine;
    // What etcd has done without its disk says nothing about the member.
    if (host.missingMounts.length > 0) return mountCauses(host, outage);
    const inFiles = own[i] ?? [];
    if (inFiles instanceof HostError) return [causeOf(address, inFiles)];

    const situation = isRunning(host) ? "running" : "stopped";
    const edits = host.isUnitEdited && clusterOf(host, outage) ? editedUnit(machine) : [];
    const obstacles = [...inFiles, ...(await handshakeObstacles(host, outage, suspects))];
    return [
      ...obstacles.map(
        (each): Cause => ({ ...each, host: address, needs: stops(each, situation) ? "fix" : undefined }),
      ),
      ...stateCauses(host, obstacles.length > 0),
      ...(await fullDisk(machine.host, walDir || dataDir)),
      ...(isRunning(host)
        ? await restartsMeanwhile(machine)
        : exitCauses(address, lastLog, runner.unit, copy?.sizeBytes)),
      ...(await ownedByRoot(host)),
      ...edits.map((each): Cause => ({ ...each, host: address, needs: "fix" })),
    ];
  });
  return [...all.flat(), ...clusterCauses(outage)];
}

/** Lists a cause that several hosts have only once. */
export const withoutRepetitions = (causes: readonly Cause[]): Cause[] =>
  [...Map.groupBy(causes, (cause) => cause.key ?? cause).values()].map(([first, ...rest]) => {
    const others = [...new Set(rest.map(({ host }) => host))].filter((host) => host !== first?.host);
    const also = others.length > 0 && sentence(`The same applies to ${others.join(", ")}.`, { lead: "  " });
    return { ...(first as Cause), details: [first?.details, also] };
  });
