// Tells from the facts about etcd's process whether stopping a unit would stop that member, and nothing else.
import { sentence } from "@etcd-ts/cli";
import type { MemberProcess } from "../agent/processes.ts";
import { HostError } from "./steps.ts";
import type { Unit } from "./systemd.ts";

const RUNTIMES = /^(?:docker|containerd|podman|crio)$|^snap\.docker\./;
const RANCHER_UNIT = /^(?:k3s|rke2)(?:-|$)/;
const RANCHER_DIRECTORY = /\/rancher\/(?:k3s|rke2)\/|\/server\/db\/etcd\/*$/;

export const SEE_CONTAINERS = sentence("If a container runs etcd, follow docs/operating/containers.md of etcd-ts.");

/** The user has named a wrong directory, or not named the unit of a second etcd. */
export class OtherDirectoryError extends HostError {
  readonly dataDir: string | undefined;

  constructor(start: string, dataDir: string | undefined) {
    super(
      `${start} ${dataDir ?? "another directory"}`,
      sentence("If you mean a second etcd, name its unit with --unit."),
    );
    this.dataDir = dataDir;
  }
}

export interface Place {
  readonly address: string;
  readonly dataDir: string;
}

/** Returns the service in whose cgroup the process is. */
export function serviceOf({ cgroup, isContained }: MemberProcess): string | undefined {
  if (isContained || cgroup.includes("/user.slice/")) return undefined;
  return [...cgroup.matchAll(/([^/]+)\.service(?=\/|$)/g)].at(-1)?.[1];
}

/** @throws HostError for k3s and RKE2, and for a unit that runs all containers of the host */
export function refuseOtherManagers({ address, dataDir }: Place, unitName: string): void {
  if (RANCHER_DIRECTORY.test(dataDir) || RANCHER_UNIT.test(unitName)) {
    throw new HostError(
      `k3s or RKE2 runs etcd on ${address}, and manages its members itself`,
      sentence('Follow "k3s and RKE2" in docs/operating/restore-kubernetes.md of etcd-ts.'),
    );
  }
  if (RUNTIMES.test(unitName)) throw new HostError(`${unitName} runs all containers of ${address}`, SEE_CONTAINERS);
}

/** A service that only happens to have etcd among its processes, such as cron or supervisor, would not start it again. */
export const isDedicated = (unit: Unit, { pid }: MemberProcess): boolean =>
  unit.mainPid === pid || unit.name.includes("etcd");

export interface Evidence extends Place {
  /** All that run on the host. */
  readonly members: readonly MemberProcess[];
  readonly unit: Unit;
  /** The user has named the unit. */
  readonly isNamed: boolean;
}

/** @throws HostError if the unit is known not to own the member, or to own another */
export function requireOwner({ address, dataDir, members, unit, isNamed }: Evidence): void {
  const own = members.find(({ isHolder }) => isHolder);
  const other = members.find((each) => each !== own && (serviceOf(each) === unit.name || each.pid === unit.mainPid));
  const service = own && serviceOf(own);
  const runs = `etcd on ${address}:${dataDir} runs`;
  if (service !== undefined && service !== unit.name) {
    const advice = sentence(`If ${service} is meant to start that etcd, and nothing else, add --unit ${service}.`);
    throw new HostError(`${runs} in the unit ${service}, and not in ${unit.name}`, advice);
  }
  if (other) throw new OtherDirectoryError(`the unit ${unit.name} on ${address} runs the etcd of`, other.dataDir);
  if (!own || service !== undefined) return;

  if (own.isContained) {
    // A unit may run the container in the foreground, as under kubespray. Nothing shows which one it is.
    if (unit.isRunning && (isNamed || members.length === 1)) return;
    throw new HostError(
      `${runs} in a container`,
      SEE_CONTAINERS,
      sentence("If a unit stops and starts it, name that with --unit."),
    );
  }
  // su and runuser move their child into a login session, and pass the signal on.
  const isBehindSu = /\/session-\w+\.scope$/.test(own.cgroup) && own.ancestors.includes(unit.mainPid);
  if (unit.isRunning && (own.cgroup === "" || isBehindSu)) return;
  throw new HostError(
    `${runs} outside the unit ${unit.name}, as the process ${own.pid}`,
    sentence("Name etcd's unit with --unit. If etcd was started by hand, stop it first."),
  );
}

/** @param listed the containers that crictl shows for etcd @throws HostError unless the member is one of them */
export function requireListed({ address }: Place, own: MemberProcess | undefined, listed: readonly string[]): void {
  if (!own?.isContained) return;
  const { containerIds, pid } = own;
  if (listed.some((id) => containerIds.length === 0 || containerIds.some((each) => each.startsWith(id)))) return;
  throw new HostError(
    `crictl on ${address} does not list the container of etcd, which is the process ${pid}`,
    sentence("Set runtime-endpoint in /etc/crictl.yaml there to the kubelet's container runtime."),
  );
}
