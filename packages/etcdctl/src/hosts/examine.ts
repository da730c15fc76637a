// Finds out what runs etcd on a host, and reads its settings. It changes nothing.
import path from "node:path";
import { sentence } from "@etcd-ts/cli";
import { askHost } from "../agent/ask.ts";
import type { MemberProcess, Processes } from "../agent/processes.ts";
import { API_SERVER_MANIFEST, ETCD_MANIFEST, kubeadmRunner, listEtcd } from "./kubeadm.ts";
import { type ApiServer, type Machine, type Operand, readMember, requireUnit } from "./machine.ts";
import { isDedicated, refuseOtherManagers, requireListed, requireOwner, serviceOf } from "./owner.ts";
import type { Runner } from "./runner.ts";
import { readAhead, Settings, type SettingsReader } from "./settings.ts";
import { HostError } from "./steps.ts";
import { listServices, showUnit, type Unit } from "./systemd.ts";
import { systemdRunner } from "./systemd-runner.ts";
import type { HostWithTools } from "./tools.ts";

const DEFAULT_UNIT = "etcd";
export const NO_MANIFEST = new Settings({
  program: "",
  entries: {},
  ofEtcdctl: {},
  doubt: `${ETCD_MANIFEST} is missing`,
  isMissing: true,
});

/** What an earlier run has found out about a host. No process shows it once etcd has stopped. */
export interface SavedHostFacts extends Partial<Pick<Machine, "dataDir" | "walDir">> {
  /** The host, as it was typed. */
  readonly host?: string;
  readonly unit?: string;
}

interface HostScan extends HostWithTools, Processes {
  readonly address: string;
  /** Of etcd's static pod. */
  readonly pod: Settings | undefined;
  /** The one that the user has named, or else the default. */
  readonly unit: Unit;
  readonly isNamed: boolean;
  /** The services whose names suggest etcd, or an API server. */
  readonly etcdServices: readonly Unit[];
  readonly apiServices: readonly Unit[];
  readonly read: SettingsReader;
}

/** Returns the directory on which etcd would start; empty if that is unknown. */
export const dataDirIn = (runner: Runner, settings: Settings): string =>
  (settings.isKnown && (settings.file("data-dir") || runner.defaultDataDir?.(settings.flag("name") || "default"))) ||
  "";

/** Returns the units whose names suggest etcd, each with the data directory that its settings name. */
async function etcdUnits(scan: HostScan): Promise<{ unit: Unit; dataDir: string }[]> {
  // A backup job may name the data directory too.
  const units = scan.etcdServices.filter(({ isJob }) => !isJob);
  const all = await scan.read(...units.map((unit) => ({ unit })));
  return units.map((unit, i) => ({ unit, dataDir: all[i]?.file("data-dir") ?? "" }));
}

/** A second etcd counts also while it is down, because that is when it is restored. */
async function hasSeveral(scan: HostScan): Promise<boolean> {
  const { members, pod } = scan;
  const inUse = (await etcdUnits(scan)).filter(({ unit }) => unit.isRunning || (unit.isEnabled && pod === undefined));
  const named = new Set([pod?.file("data-dir"), ...inUse.map(({ dataDir }) => dataDir)].filter(Boolean));
  const inUnits = members.filter((each) => serviceOf(each) !== undefined).length;
  return named.size > 1 || inUnits + Number(pod !== undefined) > 1;
}

async function findDataDir(scan: HostScan): Promise<string> {
  const { address, members, pod, unit, isNamed } = scan;
  if (!isNamed && (await hasSeveral(scan)))
    throw new HostError(
      `${address} has more than one etcd`,
      sentence("Name the data directory, or the unit with --unit."),
    );

  const isPod = pod !== undefined && (!isNamed || unit.name === "kubelet");
  const [settings] = isPod ? [pod] : await scan.read(unit.isLoaded ? { unit } : undefined);
  const named = settings && dataDirIn(isPod ? kubeadmRunner(unit) : systemdRunner(unit), settings);
  const owned = members.filter((each) => !isNamed || [unit.name, undefined].includes(serviceOf(each)));
  // The unit etcd of a package may be unused.
  const isIdle = !isNamed && !isPod && !unit.isRunning && owned.some((each) => serviceOf(each) !== undefined);
  return (!isIdle && named) || (owned.length === 1 && owned[0]?.dataDir) || "";
}

/** Returns the unit whose settings name the directory of a stopped member, if only one does. */
async function unitByDataDir(scan: HostScan, dataDir: string): Promise<Unit | undefined> {
  const naming = (await etcdUnits(scan)).filter((each) => each.dataDir === path.posix.resolve(dataDir));
  return naming.length === 1 ? naming[0]?.unit : undefined;
}

async function findUnit(scan: HostScan, dataDir: string, own: MemberProcess | undefined): Promise<Unit> {
  if (scan.isNamed) return scan.unit;
  if (!own) return (await unitByDataDir(scan, dataDir)) ?? scan.unit;

  const service = serviceOf(own);
  const unit = service === undefined || service === scan.unit.name ? scan.unit : await showUnit(scan.host, service);
  return isDedicated(unit, own) ? unit : scan.unit;
}

async function findRunner(scan: HostScan, dataDir: string, own: MemberProcess | undefined): Promise<Runner> {
  const { address, host, pod, members, isNamed } = scan;
  const place = { address, dataDir };
  const service = own && serviceOf(own);
  refuseOtherManagers(place, isNamed ? scan.unit.name : (service ?? ""));

  // A kubeadm node may also have an unused unit etcd, or a unit for a second etcd with another directory.
  const isOnlyEtcd = !isNamed && (!scan.unit.isLoaded || (own?.isContained === true && !scan.unit.isRunning));
  const isPod = pod !== undefined && (scan.unit.name === "kubelet" || isOnlyEtcd || pod.mounts(dataDir));
  if (isPod && service === undefined) {
    requireListed(place, own, await listEtcd(host));
    return kubeadmRunner(await showUnit(host, "kubelet"));
  }
  // Its manifests may have been moved away.
  if (scan.unit.name === "kubelet" && service === undefined) return kubeadmRunner(scan.unit);

  const unit = await findUnit(scan, dataDir, own);
  if (unit.isLoaded || own?.cgroup || own?.isContained) requireOwner({ ...place, members, unit, isNamed });
  return systemdRunner(unit);
}

/** A manifest or a unit tells how the API server will start, and also shows one that is down. */
async function findApiServers(scan: HostScan, runner: Runner): Promise<ApiServer[]> {
  const { host } = scan;
  const [manifest] = await scan.read({ manifest: API_SERVER_MANIFEST });
  // The same kubelet runs it, and so it stops with etcd.
  if ("manifest" in runner.source) {
    const hasKubectl = manifest !== undefined && (await host.succeeds(["kubectl", "version", "--client"]));
    return manifest ? [{ settings: manifest, isStacked: true, kubectlHost: hasKubectl ? host : undefined }] : [];
  }

  const units = scan.apiServices.map((unit) => ({ unit }));
  const sources = scan.apiServers.length > 0 ? scan.apiServers.map((pid) => ({ pid })) : units;
  const found = manifest?.isKnown ? [manifest] : [manifest, ...(await scan.read(...sources))];
  return found.flatMap((settings) => (settings ? { settings, isStacked: false } : []));
}

/** Returns the warnings about etcd's settings, for a command that enables the unit itself. */
export function settingsWarnings({ address, settings }: Machine): string[] {
  const warnings: string[] = [];
  if (settings.found.isMissing)
    warnings.push(`${address} has no ${ETCD_MANIFEST}. Put it back, or etcd will not start.`);
  else if (settings.doubt) warnings.push(`the settings of etcd's next start are unknown, because ${settings.doubt}.`);
  for (const file of settings.found.rivals ?? [])
    warnings.push(
      `${file} describes the same pod as etcd.yaml, and the kubelet may start either. Move it out of that directory.`,
    );

  if (settings.found.movedData) {
    const { hostPath, mountPath } = settings.found.movedData;
    warnings.push(
      `etcd.yaml has the hostPath ${hostPath}, which the next kubeadm upgrade sets back to ${mountPath}. etcd then serves any outdated data there. ` +
        `Before that upgrade, stop the control plane, put ${hostPath} in the place of ${mountPath}, and set the hostPath back.`,
    );
  }
  return warnings;
}

export function warningsAbout(machine: Machine): string[] {
  const { name, isEnabled } = machine.runner.unit;
  const disabled = `${name} is not enabled. Run systemctl enable ${name} afterwards, or a reboot loses this member.`;
  return [...settingsWarnings(machine), ...(isEnabled ? [] : [disabled])];
}

/** Reads, in a few calls, the facts that the functions above usually need. */
async function scanHost(
  { address, dataDir }: Operand,
  at: HostWithTools,
  unitName: string | undefined,
): Promise<HostScan> {
  const isNamed = unitName !== undefined;
  // No more than three at once, because a hardened sshd allows few sessions, and the lock has one.
  const [processes, etcdServices, { unit, apiServices }] = await Promise.all([
    askHost(at, "processes", { dataDir }),
    isNamed ? [] : listServices(at.host, "*etcd*"),
    showUnit(at.host, unitName ?? DEFAULT_UNIT).then(async (shown) => ({
      unit: shown,
      apiServices: await listServices(at.host, "*kube-apiserver*"),
    })),
  ]);
  const read = await readAhead(at, [
    ...[ETCD_MANIFEST, API_SERVER_MANIFEST].map((manifest) => ({ manifest })),
    ...[unit, ...etcdServices, ...apiServices].map((each) => ({ unit: each })),
    ...[...processes.members.map(({ pid }) => pid), ...processes.apiServers].map((pid) => ({ pid })),
  ]);
  const [pod] = await read({ manifest: ETCD_MANIFEST });
  return { ...at, ...processes, address, pod, unit, isNamed, etcdServices, apiServices, read };
}

/** Marks the process that has the data directory open. Only the host can tell whether two paths are one directory. */
async function withHolder(scan: HostScan, dataDir: string): Promise<HostScan> {
  if (scan.members.some((each) => each.dataDir !== dataDir))
    return { ...scan, ...(await askHost(scan, "processes", { dataDir })) };
  return { ...scan, members: scan.members.map((each) => ({ ...each, isHolder: true })) };
}

/**
 * @param unitName undefined unless the user has named it
 * @param noted the directories of an earlier run, for a member that it has stopped, and whose settings are unknown
 * @throws HostError if stopping its unit would not stop that etcd
 */
export async function examine(
  operand: Operand,
  at: HostWithTools,
  unitName: string | undefined,
  noted?: SavedHostFacts,
): Promise<Machine> {
  const first = await scanHost(operand, at, unitName);
  const dataDir = operand.dataDir || (await findDataDir(first)) || (noted?.dataDir ?? "");
  const scan = dataDir === operand.dataDir ? first : await withHolder(first, dataDir);

  const own = scan.members.find(({ isHolder }) => isHolder);
  const runner = await findRunner(scan, dataDir, own);
  const [[next = NO_MANIFEST, running], apiServers] = await Promise.all([
    scan.read(runner.source, own && { pid: own.pid }),
    findApiServers(scan, runner),
  ]);
  const settings = next.or(running);
  const notedWalDir = noted?.dataDir === dataDir ? noted.walDir : undefined;
  const walDir = own?.walDir ?? (settings.isKnown ? settings.file("wal-dir") : notedWalDir);
  const [data, release] = await Promise.all([
    readMember({ ...at, dataDir, walDir }),
    runner.releaseOf(at.host, settings),
  ]);
  return { ...operand, ...at, dataDir, runner, settings, release, process: own, running, walDir, apiServers, data };
}

/** Looks again at a machine whose unit and directory are known. @throws HostError if the unit cannot start any more */
export async function reexamine(machine: Machine): Promise<Machine> {
  const now = await examine(machine, machine, machine.runner.unit.name);
  requireUnit(now);
  const walDir = now.walDir ?? machine.walDir;
  return {
    ...now,
    settings: now.settings.or(machine.settings),
    walDir,
    data: walDir && walDir !== now.walDir ? await readMember({ ...now, walDir }) : now.data,
    apiServers: machine.apiServers,
  };
}
