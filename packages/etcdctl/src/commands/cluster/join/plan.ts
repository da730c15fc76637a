// Decides what `cluster join` has to do for a host or a pod, and whether it may.
import { commandLine, DEFAULT_QUOTA_BYTES, EMPTY_REVISION, humanBytes, type Report, sentence } from "@etcd-ts/cli";
import { peersIn } from "../../../members/etcd-flags.ts";
import { minorOf, quorumOf } from "../../../members/members.ts";
import type { MemberView, View } from "../../../agent/view.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Obstacle } from "../../../hosts/obstacles.ts";
import { HostError } from "../../../hosts/steps.ts";
import {
  endpointErrors,
  type Identity,
  identityOf,
  memberReplacedBy,
  idOf,
  memberOf,
  requireLogin,
} from "../common/members.ts";
import { isConnected, knowsLeader, titleOf, votersOf } from "../common/quorum.ts";

const SEE_DOCTOR =
  "`etcdctl cluster doctor` on all hosts compares the clusters, and prints the command that keeps each one.";

const HOST_ADVICE = {
  newerData: sentence(
    "It may have the only copy of some writes. If the others have lost their data, run `etcdctl cluster recover` on all hosts. " +
      "If you do not need this host's data, add --replace, which keeps it aside.",
  ),
  withoutAnswer: sentence("Name the cluster's other members with --endpoints."),
  withoutLeader: sentence(
    "Run `etcdctl cluster doctor` on all its hosts. It says whether to start them, or to recover the cluster.",
  ),
};

/** The host or pod that is to join. */
export interface Candidate extends Pick<Machine, "address" | "name" | "dataDir" | "settings" | "release" | "data"> {
  /** It has a WAL or a database, even if `data` shows nothing of them. */
  readonly hasFiles?: boolean | undefined;
  /** etcd lists its member as a voter, but raft has it as a learner, which cannot be promoted any more. */
  readonly hasNoVote?: boolean | undefined;
  /** Takes the place of the advice for a host. */
  readonly advice?: Readonly<Record<keyof typeof HOST_ADVICE, Report>>;
}

export interface JoinPlan extends Identity {
  /** The member that the host has, or replaces. */
  readonly old: MemberView | undefined;
  /** `promote`: its learner runs, as after an interruption. */
  readonly step: "nothing" | "promote" | "add";
}

export interface JoinChoices {
  /** The user has given endpoints. */
  readonly isNamed: boolean;
  /** The user gives up the candidate's member, even if it serves, or has writes that the cluster lacks. */
  readonly replaces?: boolean | undefined;
  /** The endpoints of the members to copy, where another one may have the same IDs and other data. */
  readonly trusted?: readonly string[] | undefined;
}

const hasCorruptAlarm = ({ alarms }: View, member: MemberView | undefined): boolean =>
  alarms.some(({ alarm, memberId }) => alarm === "CORRUPT" && memberId === member?.id);

/** Returns the other voters that serve. The first is the best one to copy: it has no CORRUPT alarm, is trusted, and does not lead. */
export function sourcesOf(view: View, old: MemberView | undefined, trusted: readonly string[] = []): MemberView[] {
  const rankOf = (member: MemberView): number =>
    4 * Number(hasCorruptAlarm(view, member)) +
    2 * Number(!trusted.includes(member.status?.endpoint ?? "")) +
    Number(member.id === view.leader);
  return votersOf(view)
    .filter((member) => knowsLeader(member) && member.id !== old?.id)
    .sort((a, b) => rankOf(a) - rankOf(b));
}

function requireOneCluster(view: View, machine: Candidate, { isNamed, replaces }: JoinChoices): void {
  const { address } = machine;
  const isOwn = ({ id }: { id: string }): boolean => id === idOf(machine) && machine.data.isRunning;
  const foreignMembers = view.foreignMembers.filter((each) => !isOwn(each)).map(({ endpoint }) => endpoint);
  if (foreignMembers.length > 0) {
    throw new HostError(
      `the endpoints belong to two clusters: ${foreignMembers.join(", ")} to one, and the others to another`,
      sentence("Run `etcdctl doctor`, and name only the members that have your data in --endpoints."),
    );
  }
  if (!replaces && view.foreignMembers.some((each) => isOwn(each) && each.isInUse))
    throw new HostError(
      `the etcd on ${address} serves in another cluster, which has further members`,
      sentence(SEE_DOCTOR),
    );

  // A member that has lost its data may have founded a cluster of its own.
  const isAlone = view.members.every(isOwn);
  if (view.members.length === 0 || (isAlone && (!isNamed || view.failures.length > 0))) {
    const advice = (machine.advice ?? HOST_ADVICE).withoutAnswer;
    throw new HostError(`no member answers, apart from that of ${address}`, endpointErrors(view), advice);
  }
  if (view.leader === undefined) {
    const advice = (machine.advice ?? HOST_ADVICE).withoutLeader;
    throw new HostError("the cluster has no leader, so it cannot add a member", endpointErrors(view), advice);
  }
}

function requireNothingLost(view: View, { address, data, hasFiles, advice = HOST_ADVICE }: Candidate): void {
  const revision = Math.max(
    ...view.members.filter(({ id }) => id !== data.member?.id).map(({ status }) => status?.revision ?? 0),
  );
  const hasData = data.revision === undefined ? hasFiles || data.members.length > 0 : data.revision > EMPTY_REVISION;
  if (hasData && revision <= EMPTY_REVISION)
    throw new HostError(`${address} has data, and the cluster is empty`, advice.newerData);
  if ((data.revision ?? 0) > revision)
    throw new HostError(
      `${address} has revision ${data.revision}, and the cluster has only ${revision}`,
      advice.newerData,
    );
}

/** An etcd that starts without settings always gets the same ID, so a new host may share it with the first member. */
function withoutSharedId(view: View, machine: Candidate): Candidate {
  const { data, settings } = machine;
  const ownUrls = [...(data.member?.peerURLs ?? []), ...settings.list("initial-advertise-peer-urls")];
  const isElsewhere = ({ id, peerUrls }: MemberView): boolean =>
    id === idOf(machine) && !peerUrls.some((url) => ownUrls.includes(url));
  return data.members.length === 1 && view.members.some(isElsewhere)
    ? { ...machine, data: { ...data, member: undefined } }
    : machine;
}

/** Unlike a stop, a removal costs no quorum: etcd refuses one that would. */
export const removalOf = ({ id }: MemberView): Report => commandLine(`etcdctl member remove ${id}`);

/** @throws HostError */
export function planJoin(view: View, given: Candidate, choices: JoinChoices): JoinPlan {
  const machine = withoutSharedId(view, given);
  const { address, data } = machine;
  requireLogin(view);
  requireOneCluster(view, machine, choices);
  const { name, peerUrls } = identityOf(machine);
  const old = memberReplacedBy({ name, peerUrls, id: idOf(machine) }, view.members);
  const plan = { name, peerUrls, old };

  const isOwn = old?.id === idOf(machine) && data.isRunning && !view.foreignMembers.some(({ id }) => id === old.id);
  const isGivenUp = choices.replaces || hasCorruptAlarm(view, old);
  if (isOwn && old.isLearner && !isGivenUp) return { ...plan, step: "promote" };
  const isHealthy = isOwn && knowsLeader(old) && old.status?.leader === view.leader && !isGivenUp;
  if (isHealthy && !machine.hasNoVote) {
    if (old.status?.isServing) return { ...plan, step: "nothing" };
    const advice = sentence("It may be busy, or its disk may be stalled. To replace it anyway, stop it first.");
    throw new HostError(`${titleOf(old)} is a voter already, but answers no read`, advice);
  }

  // With --replace, the join checks after the stop that the old member was this host's.
  const suspects =
    choices.replaces && data.isRunning ? [] : [old, data.isRunning ? memberOf(view, machine) : undefined];
  const live = suspects.find(
    (member) => member && !(isOwn && member.status) && (knowsLeader(member) || isConnected(view, member)),
  );
  if (live) {
    throw new HostError(
      `member ${titleOf(live)} at ${live.peerUrls.join()} still runs in the cluster`,
      sentence(
        `Correct the name and the peer URL in the settings on ${address}. If you mean to replace that member, remove it first:`,
      ),
      removalOf(live),
    );
  }
  const voterCount = votersOf(view).length;
  if (old && !old.isLearner && data.isRunning && sourcesOf(view, old).length < quorumOf(voterCount)) {
    const advice =
      voterCount === 2
        ? [sentence("Remove it while it runs, and repeat this command:"), removalOf(old)]
        : sentence("`etcdctl cluster doctor` on all hosts prints a step that keeps the quorum.");
    throw new HostError(`the cluster would lose its quorum when ${titleOf(old)} stops`, advice);
  }
  if (!choices.replaces) requireNothingLost(view, machine);
  return { ...plan, step: "add" };
}

export const quotaOf = ({ settings }: Pick<Candidate, "settings">): number =>
  Number(settings.flag("quota-backend-bytes")) || DEFAULT_QUOTA_BYTES;

/**
 * Returns what keeps the host's etcd from running in this cluster, apart from its certificates.
 * @param dropsV2 the cluster was just restored, and so has no keys of the v2 API
 */
export function obstaclesToJoin(
  view: Pick<View, "members">,
  { address, settings, release }: Candidate,
  { dropsV2 = false } = {},
): Obstacle[] {
  const others = view.members.flatMap(({ status }) => status ?? []);
  const texts: string[] = [];

  const quota = quotaOf({ settings });
  const quotas = others.flatMap((status) => status.quota ?? []);
  const needed = quotas.length > 0 ? Math.min(...quotas) : Math.min(...others.map(({ dbSize }) => dbSize));
  if (quota > 0 && quota < needed) {
    texts.push(
      `${address} has a quota of ${humanBytes(quota)}, and the others have ${quotas.length > 0 ? "one" : "databases"} of ${humanBytes(needed)}. ` +
        `The first member that is full stops all writes, so set quota-backend-bytes there to ${quotas.length > 0 ? needed : "theirs"}.`,
    );
  }

  const oldest = Math.min(...others.map(({ version }) => minorOf(version)));
  const step = release ? minorOf(release.version) - oldest : 0;
  if (step < 0 || step > 1)
    texts.push(`${address} has etcd ${release?.version}, and the cluster runs 3.${oldest}. Install that version.`);

  if (settings.isOn("enable-v2") && !dropsV2) {
    texts.push(
      `enable-v2 is set in ${settings.originOf("enable-v2")} on ${address}, and this command copies no keys of the v2 API. ` +
        "Remove that setting, or follow the manual procedure in docs/operating/without-ssh.md of etcd-ts.",
    );
  }
  return texts.map((text) => ({ text, weight: settings.weight }));
}

/** Clients may have written to a host that has run as a cluster of its own. */
export function hasOwnWrites({ data }: Candidate, peers: readonly MemberView[]): boolean {
  // A member that was removed from a cluster of two lists only the other.
  const isOther = ({ id }: { id: string }): boolean => id !== data.member?.id && peers.some((peer) => peer.id === id);
  return data.members.length === 1 && !data.members.some(isOther) && (data.revision ?? 0) > EMPTY_REVISION;
}

/** With these settings, a member that has lost its disk starts as an empty cluster of its own. */
export function wouldBootstrapAlone({ settings }: Candidate): boolean {
  const names = new Set(peersIn(settings.flag("initial-cluster")).map(({ name }) => name));
  const isDiscovered = ["discovery", "discovery-srv", "discovery-token"].some((name) => settings.flag(name) !== "");
  return settings.isKnown && !isDiscovered && names.size <= 1 && settings.flag("initial-cluster-state") !== "existing";
}
