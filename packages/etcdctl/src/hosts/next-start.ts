// Checks that a member would start again. A running one may not: etcd keeps its connections, and reads its settings once.
import { commandLine, type Report, shellCommand } from "@etcd-ts/cli";
import { minorOf } from "../members/members.ts";
import { askHost } from "../agent/ask.ts";
import type { MemberView } from "../agent/view.ts";
import { hasApiServer } from "./api-server.ts";
import { dataDirIn } from "./examine.ts";
import { linesOf } from "./execute.ts";
import { askEtcdutl, directoryFlags, type Machine } from "./machine.ts";
import type { Obstacle } from "./obstacles.ts";
import { readSettings } from "./settings.ts";
import { errorsOf, onAll } from "./steps.ts";
import {
  faultTowards,
  opensslRenewal,
  ownFaults,
  peerTlsOf,
  rolesOf,
  type TlsFacts,
  type TlsFault,
  tlsPathsOf,
} from "./tls-check.ts";

/** Reports force-new-cluster, with which the member would remove all others from the cluster. */
export function checkForceNewCluster(
  { address, settings }: Pick<Machine, "address" | "settings">,
  isOfLastStart = false,
): Obstacle[] {
  if (!settings.isOn("force-new-cluster")) return [];
  const where = `${settings.originOf("force-new-cluster")} on ${address}`;
  const fix = isOfLastStart ? "Remove that setting, and restart this member by hand once." : "Remove that setting.";
  const text = `force-new-cluster is set in ${where}, so its member would remove all others. ${fix}`;
  return [{ text, weight: isOfLastStart ? "danger" : "certain" }];
}

async function forcesNewCluster(machine: Machine): Promise<Obstacle[]> {
  const manifests = (machine.settings.found.rivals ?? []).map((manifest) => ({ manifest }));
  const all = [machine.settings, ...(await readSettings(machine, ...manifests))];
  return all.flatMap((settings) => {
    if (!settings) return [];
    const isOfLastStart =
      settings.originOf("force-new-cluster") === machine.running?.originOf("force-new-cluster") &&
      !machine.settings.isKnown;
    return checkForceNewCluster({ address: machine.address, settings }, isOfLastStart);
  });
}

export async function checkDataDirSetting(machine: Machine): Promise<Obstacle[]> {
  const { address, host, runner, settings, dataDir } = machine;
  const named = dataDirIn(runner, settings);
  if (named === "" || named === dataDir) return [];
  const resolved = await host.run(["realpath", "-m", "--", named, dataDir]);
  if (resolved.code !== 0 || new Set(linesOf(resolved.stdout)).size === 1) return [];
  // A bind mount gives a directory a second path.
  if (await host.succeeds(["test", named, "-ef", dataDir])) return [];

  const origin = settings.originOf("data-dir") || `the unit ${runner.unit.name}`;
  const fix =
    runner.notes?.otherDirectory ??
    `If you mean that etcd, list its host as ${address}:${named}. Otherwise correct those settings, or name another --unit.`;
  return [
    { text: `By ${origin}, etcd on ${address} starts on ${named}, and not on ${dataDir}. ${fix}`, weight: "certain" },
  ];
}

/** systemd shows a unit as it was last loaded. It also asks for a reload after a change of another unit. */
export function editedUnit({ address, runner: { unit } }: Machine): Obstacle[] {
  const text = `systemd on ${address} needs a reload, and may have old settings of the unit ${unit.name}. Run as root there:`;
  return unit.needsReload
    ? [{ text, details: commandLine("systemctl daemon-reload"), weight: "danger", key: "reload" }]
    : [];
}

export function faultsOfSettings({
  address,
  settings,
  release,
}: Pick<Machine, "address" | "settings" | "release">): Obstacle[] {
  const { isUnreadable, doubt, shadowed = [] } = settings.found;
  if (isUnreadable) return [{ text: `On ${address}, this command ${doubt}. Correct that file.`, weight: "doubt" }];
  // etcd 3.3 only warns.
  if (release && minorOf(release.version) < 4) return [];
  return shadowed.map((variable) => ({
    text: `etcd on ${address} would exit, because it has both the variable ${variable} and its flag. Remove one of them.`,
    weight: settings.weight,
  }));
}

async function tlsFactsOf(machine: Machine, peerUrls: readonly string[]): Promise<TlsFacts> {
  const { address, settings, runner } = machine;
  const roles = rolesOf(settings);
  const account = settings.isKnown && "unit" in runner.source ? runner.unit.account : undefined;
  const sets = roles.map((role) => tlsPathsOf(settings, role));
  const files =
    roles.length > 0 ? await askHost(machine, "tlsFiles", { sets, account }) : { nowMs: 0, loaded: [], unreadable: [] };
  return {
    ...files,
    address,
    settings,
    peerUrls,
    referenceMs: Date.now(),
    // An API server always verifies.
    isUnverified: machine.isUnverified === true && !hasApiServer(machine),
    loaded: Object.fromEntries(roles.map((role, i) => [role, files.loaded[i]])),
  };
}

function obstacleOf({ settings, runner }: Machine, facts: TlsFacts, fault: TlsFault): Obstacle {
  const { role, text, fix, key, isOfAccess, isExpired } = fault;
  const isCredential = Object.values(tlsPathsOf(settings, role)).some((file) => file.startsWith("/run/credentials/"));
  const mayAppear = isOfAccess && (runner.unit.preparesFiles || isCredential);
  const weight = mayAppear ? "doubt" : settings.weight;
  const renewal = isExpired ? (runner.renewalOf?.(role) ?? opensslRenewal(facts, role)) : undefined;
  if (renewal === undefined) return { text: `${text} ${fix}`, weight, key };
  return { text: `${text} To renew it, run as root there:`, details: commandLine(renewal), weight, key };
}

export interface Starter {
  readonly machine: Machine;
  /** Those of its member. Empty if it will be the only one. */
  readonly peerUrls: readonly string[];
}

/**
 * Returns the problems in the hosts' settings and certificates that would prevent their start.
 * @param starters those that start together, so that each meets the others with the files that they have now
 */
export async function obstaclesInFiles(starters: readonly Starter[]): Promise<Obstacle[]> {
  const facts = await onAll(starters, ({ machine, peerUrls }) => tlsFactsOf(machine, peerUrls));
  const all = await onAll([...starters.entries()], async ([i, { machine, peerUrls }]) => {
    const own = facts[i] as TlsFacts;
    const faults = ownFaults(own);
    const [refusal] = facts.flatMap((peer) => (peer !== own && faults.length === 0 && faultTowards(own, peer)) || []);
    const others = await Promise.all([
      peerUrls.length > 0 ? forcesNewCluster(machine) : [],
      checkDataDirSetting(machine),
      machine.runner.obstaclesOn?.(machine) ?? [],
    ]);
    return [
      ...faultsOfSettings(machine),
      ...[...faults, ...(refusal ? [refusal] : [])].map((fault) => obstacleOf(machine, own, fault)),
      ...others.flat(),
    ];
  });
  return all.flat();
}

export type Peer = Pick<MemberView, "name" | "peerUrls">;

/** Connects from the host to running members, with the files of its next start. They trust the CAs of their own start. */
export async function failedHandshakes(machine: Machine, peers: readonly Peer[]): Promise<Obstacle[]> {
  const { address, settings } = machine;
  const as = peerTlsOf(settings);
  const urls = peers.flatMap(({ peerUrls }) => peerUrls);
  const errors = urls.length > 0 ? await askHost(machine, "dial", { urls, as }) : [];

  return peers.flatMap(({ name, peerUrls }) => {
    const causes = peerUrls.map((url) => errors[urls.indexOf(url)]);
    if (causes.includes(null)) return [];
    const fix =
      as?.certFile && peerUrls[0]?.startsWith("https:")
        ? `Check the firewall, the names in both certificates, and the CAs. ${name} trusts only those that its CA file had at its start, so restart all members with a new CA before you use it`
        : "Check the firewall, and that URL";
    const files = as?.certFile ? ` with ${as.certFile}` : "";
    return {
      text: `${address} cannot connect${files} to ${name} at ${peerUrls[0]}: ${causes[0]}. ${fix}.`,
      weight: settings.weight,
    };
  });
}

/** @param version that of the cluster's oldest member, or the one with which this member has run */
export async function obstaclesToRelease(machine: Machine, version: string | undefined): Promise<Obstacle[]> {
  const { address, host, dataDir, release: next } = machine;
  if (!next) return [];
  const stop = (text: string, details?: Report): Obstacle[] => [{ text, details, weight: "certain" }];
  const migration = (...flags: string[]): Report =>
    commandLine(shellCommand(["etcdutl-ts", "migrate", ...directoryFlags(machine), ...flags]));
  const advice = "Run this there while it is stopped, as with --run:";
  if (next.own === "" && (await host.succeeds(["test", "-e", `${dataDir}/member/snap/db.lmdb`])))
    return stop(
      `etcd ${next.version} cannot read the database that etcd-ts has written on ${address}. ${advice}`,
      migration("--to=bbolt"),
    );

  const step = version === undefined ? 0 : minorOf(next.version) - minorOf(version);
  const change = `${address} would go from etcd ${version} to ${next.version}`;
  if (Math.abs(step) > 1) return stop(`${change}, but a cluster moves by one minor version at a time.`);
  // The data directory of 3.4 needs no preparation.
  if (step === 0 || (version !== undefined && Math.min(minorOf(version), minorOf(next.version)) < 5)) return [];

  const target = `--target-version=3.${minorOf(next.version)}`;
  const args = ["migrate", ...directoryFlags(machine), target, "--dry-run"];
  const failure = `cannot check the data directory for etcd ${next.version}`;
  const { answer, result } = await askEtcdutl<{ isChanged: boolean; obstacles?: unknown[] }>(machine, args, {
    failure,
  });
  if (result.code !== 0) return stop(`${change}, and its data directory has an obstacle to that:`, errorsOf(result));
  const isUnprepared = Boolean(answer.obstacles?.length) || (step < 0 && answer.isChanged);
  const rollback = `If all members have run ${version}, start this one with that release again, and run \`etcdctl downgrade enable 3.${minorOf(next.version)}\` first. `;
  const text = `${change}, and its data directory is not prepared for that. ${step < 0 ? rollback : ""}${advice}`;
  return isUnprepared ? stop(text, migration(target)) : [];
}
