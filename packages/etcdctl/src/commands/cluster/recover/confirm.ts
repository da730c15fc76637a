// The plan of a recovery, with all that it drops, and the confirmation prompt.
import { type Report, sentence, warning } from "@etcd-ts/cli";
import { SHORT_LEASE_SECONDS_MAX } from "@etcd-ts/formats/host";
import type { MemberView } from "../../../agent/view.ts";
import type { Json } from "../../../go/json.ts";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { warningsAbout } from "../../../hosts/examine.ts";
import type { Machine } from "../../../hosts/machine.ts";
import { checkForceNewCluster } from "../../../hosts/next-start.ts";
import { checkObstacles } from "../../../hosts/obstacles.ts";
import type { Session } from "../../../hosts/session.ts";
import { HostError } from "../../../hosts/steps.ts";
import { identityOf } from "../common/members.ts";
import { type FoundCluster, type HostState, machinesOf, missingVoters, revisionOf } from "../diagnosis/facts.ts";
import { addressesOf, membersText } from "../diagnosis/report.ts";
import { obstaclesToJoin, quotaOf } from "../join/plan.ts";
import { type AllDependents, dependentsReport, findDependents } from "../job/dependents.ts";
import { obstaclesToStart, requireStart } from "../restore/preflight.ts";
import { type Decision, decide, type Examined, examineAgain, type Objection, type RecoverOptions } from "./examine.ts";
import { requireSalvage } from "./snapshot.ts";

export interface Described {
  readonly examined: Examined;
  readonly decision: Decision;
  /** As they were found while etcd ran. */
  readonly dependents: AllDependents;
  readonly facts: Readonly<Record<string, Json | undefined>>;
}

/** The source comes first. A learner stays out, unless it has the newest data. */
export function votersFor({ outage }: Examined, { source }: FoundCluster): HostState[] {
  return [source, ...outage.hosts.filter((host) => host !== source && host.copy?.problem !== "learner")];
}

export function initialClusterOf(machines: readonly Machine[]): string {
  return machines
    .map(identityOf)
    .flatMap(({ name, peerUrls }) => peerUrls.map((url) => `${name}=${url}`))
    .join();
}

/** Returns warnings. @throws HostError if the source could not serve */
export function requireSourceStart(source: Machine, hasPeers: boolean): Promise<Report> {
  // It would remove the members that have joined.
  if (hasPeers) checkObstacles(checkForceNewCluster(source), "restore");
  return requireStart([{ machine: source, name: identityOf(source).name }], initialClusterOf([source]));
}

/** Returns what would keep the other hosts from joining. None of it keeps the source from serving. */
async function joinWarnings([source, ...others]: readonly HostState[], access: ClusterAccess): Promise<Report> {
  if (!source || others.length === 0) return undefined;
  const machines = machinesOf([source, ...others]);
  const targets = machines.map((machine) => ({ machine, name: identityOf(machine).name }));
  const peerOf = ({ release }: Machine) => {
    const version = source.machine.release?.version ?? release?.version ?? "";
    return { status: { version, quota: quotaOf(source.machine), dbSize: 0 } } as MemberView;
  };
  const obstacles = [
    ...(await obstaclesToStart(targets, initialClusterOf(machines))),
    ...machines
      .slice(1)
      .flatMap((machine) => obstaclesToJoin({ members: [peerOf(machine)] }, machine, { dropsV2: true })),
  ];
  if (source.copy?.isAuthEnabled && !access.hasLogin) {
    const text =
      "Authentication is on, and --user is missing. A join needs root's password, or a client certificate for root.";
    obstacles.push({ text, weight: "doubt" });
  }
  return (
    obstacles.length > 0 && [
      warning(`${source.machine.address} will serve, but the other hosts may fail to join it:`),
      obstacles.map(({ text, details }) => [sentence(text, { lead: "- " }), details]),
    ]
  );
}

function lossesReport({ outage }: Examined, cluster: FoundCluster): Report {
  const { source, hosts } = cluster;
  const leftOut = missingVoters(cluster);
  const alarms = new Set([...cluster.alarms, ...(source.copy?.alarms ?? []).map(({ alarm }) => alarm)]);
  const rivals = outage.clusters.filter((other) => other !== cluster).flatMap((other) => other.hosts);
  const unproven = hosts.filter((host) => host !== source && (host.copy?.isUnproven || source.copy?.isUnproven));
  const losses = [
    leftOut.length > 0 && `Writes that are only on ${membersText(leftOut)}.`,
    rivals.length + unproven.length > 0 &&
      `Writes that only ${addressesOf([...rivals, ...unproven])} may have. They stay in the old data there.`,
    `Keys with leases of up to ${SHORT_LEASE_SECONDS_MAX} s, such as leader keys and locks.`,
    "Old revisions, so clients that watch must read all keys again.",
    alarms.size > 0 && `The alarm ${[...alarms].join(" and ")}.`,
  ];
  return [
    sentence("The recovered cluster will lack:"),
    losses.map((text) => text !== false && sentence(text, { lead: "- " })),
  ];
}

/** Says what only a person may accept. @throws HostError with --yes */
export function raise(session: Session, { fact, betterWay }: Objection): void {
  if (session.isUnattended)
    throw new HostError(fact, betterWay, sentence("To recover anyway, repeat this command without --yes."));
  session.say(warning(`${fact}.`), betterWay);
}

/** Makes the checks that need no stop, and prints the plan. */
export async function describeRecovery(
  session: Session,
  examined: Examined,
  decision: Decision,
  { stopUnits }: RecoverOptions,
): Promise<Described> {
  const { machines, access } = examined.inventory;
  const { cluster, objections } = decision;
  const voters = votersFor(examined, cluster);
  const { address } = cluster.source.machine;
  for (const objection of objections) raise(session, objection);
  const doubts = await requireSourceStart(cluster.source.machine, voters.length > 1);
  await requireSalvage(cluster.source.machine);
  const [dependents, obstacles] = await Promise.all([
    findDependents(machines, stopUnits, access),
    joinWarnings(voters, access),
  ]);

  const steps = [
    `Stop ${machines.map(({ runner, address }) => `${runner.title} on ${address}`).join(", ")}.`,
    `Compare the data on ${addressesOf(cluster.hosts)}, and restore the newest, which is now on ${address}, as a cluster of one.`,
    ...(voters.length > 1
      ? [
          `Join ${addressesOf(voters.slice(1))} to it. Until a second member has joined, only one disk has the new writes.`,
        ]
      : []),
  ];
  session.say(
    steps.map((step, i) => sentence(step, { lead: `${i + 1}. ` })),
    dependents.hosts.map(
      (each) =>
        each.held.length + each.restarted.length + each.unrelated.length > 0 && [
          sentence(`${each.machine.address}:`),
          dependentsReport(each),
        ],
    ),
    machines.map((machine) => warningsAbout(machine).map((text) => warning(`on ${machine.address}, ${text}`))),
    sentence("Each host keeps its old data."),
    lossesReport(examined, cluster),
    doubts,
    obstacles,
  );
  const facts = {
    source: address,
    revision: revisionOf(cluster.source),
    voters: voters.map(({ machine }) => machine.address),
    leftOut: cluster.missing.map(({ member }) => member.name || member.id),
  };
  return { examined, decision, dependents, facts };
}

/** Asks about the objections that the operator has not seen yet. */
export async function confirmFurther(
  session: Session,
  now: readonly Objection[],
  accepted: readonly Objection[],
): Promise<void> {
  for (const objection of now.filter(({ kind }) => !accepted.some((each) => each.kind === kind))) {
    raise(session, objection);
    await session.confirm(`${objection.condition} Continue?`);
  }
}

/** @throws HostError unless the operator agrees, and a recovery is still the next step */
export async function confirmRecovery(
  session: Session,
  described: Described,
  options: RecoverOptions,
): Promise<Described> {
  const { cluster, objections } = described.decision;
  const leftOut = "Are the voters that are left out gone for good, and can etcd not start there?";
  const conditions = [
    ...objections.map(({ condition }) => condition),
    ...(missingVoters(cluster).length > 0 ? [leftOut] : []),
  ];
  await session.confirm([...conditions, "Continue?"].join(" "));
  if (session.isUnattended) return described;

  // The majority may have returned while the prompt waited.
  const examined = await examineAgain(session, described.examined);
  const decision = decide(examined, options);
  if (!decision) throw new HostError("the cluster has a leader again, so it needs no recovery");
  await confirmFurther(session, decision.objections, objections);
  return { ...described, examined, decision };
}
