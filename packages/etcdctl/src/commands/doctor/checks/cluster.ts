// Checks that the members answer, agree on a leader and keep up with it.
import { DEFAULT_PEER_URL, hexId, shellCommand, terminalText } from "@etcd-ts/cli";
import { quorumOf } from "../../../members/members.ts";
import { type Finding, formatMs, IF_LOST, INSPECT, JOIN, restoreCommands } from "../finding.ts";
import {
  answers,
  type Examination,
  increase,
  isLeader,
  isUnlisted,
  type MemberMeasurements,
  type Outage,
} from "../measurements.ts";
import { serviceCommands } from "../service-commands.ts";
import { flagsOf } from "../../../members/etcd-flags.ts";
import { ACTIVE_PEERS, connectedPeer } from "./peer-links.ts";
import { areApart, hasFirstMembers } from "./restored.ts";
import { isContested, keysText, sideText } from "./sides.ts";

/** Finds a lost quorum, and members without a leader. */
export function checkQuorum(examination: Examination): readonly Finding[] {
  const { members } = examination;
  if (areApart(members)) return [];
  const findings: Finding[] = [];
  const voters = members.filter(({ isLearner, id }) => !isLearner && id !== undefined);
  const answering = voters.filter(answers);
  const needed = quorumOf(voters.length);
  const leaderless = members.filter(({ status, outage }) => status?.last.leader === 0n || outage?.step === "no leader");
  // A learner holds no elections, so it keeps the last leader that it knew.
  const withLeader = voters.filter((member) => answers(member) && !leaderless.includes(member));
  if (withLeader.length === 0 && leaderless.length > 0) {
    const isLost = answering.length < needed;
    const unchecked = voters.filter(({ answeredBy }) => answeredBy);
    if (isLost && answering.length + unchecked.length >= needed) return [unknownQuorum(leaderless, unchecked)];
    // Without a leader nobody can log in, and some versions of etcd then do not list the members.
    const text =
      voters.length === 0
        ? `the quorum is lost: ${leaderless.map(({ name }) => name).join(", ")} can be reached, but no leader is known there; start the members that are down. ${IF_LOST}`
        : isLost
          ? `no leader: ${answering.length} of ${voters.length} voters answer, ${needed} are needed: the quorum is lost. Start the members that are down, and nothing is lost. ${IF_LOST}`
          : `no leader, although ${answering.length} of ${voters.length} voters answer: they cannot reach each other, or cannot agree on a leader`;
    const down = voters.flatMap((voter) => (answers(voter) ? [] : voter.name)).join(", ") || "the other members";
    const next = isLost
      ? { next: serviceCommands(examination).start, nextOn: `${down}, if the data is still there` }
      : { next: serviceCommands(examination).recentLog, nextOn: leaderless[0]?.name ?? "each member" };
    findings.push({ step: "quorum", severity: "problem", text, source: "Status: leader", ...next });
  } else {
    for (const { name } of leaderless) {
      const text = `no leader, unlike ${withLeader.map((member) => member.name).join(", ")}: it is isolated from the cluster`;
      const next = { next: serviceCommands(examination).recentLog, nextOn: name };
      findings.push({ step: "quorum", severity: "problem", member: name, text, source: "Status: leader", ...next });
    }
  }
  return findings;
}

/** The members that a load balancer hides may be well, and have a leader. */
function unknownQuorum(leaderless: readonly MemberMeasurements[], unchecked: readonly MemberMeasurements[]): Finding {
  const [seen, hidden] = [leaderless, unchecked].map((group) => group.map(({ name }) => name).join(", "));
  const text = `no leader on ${seen}. Whether the cluster has a quorum is unknown, because ${hidden} could not be examined: add each member's own address to --endpoints`;
  const next = "etcdctl member list  # the peer URLs name the machines";
  return { step: "quorum", severity: "problem", text, source: "Status: leader", next };
}

/** Finds members that do not answer, or have never started. */
export function checkConnections(examination: Examination): readonly Finding[] {
  const { members, formerIds = [], sides = [] } = examination;
  return members.flatMap(({ name, id, endpoint, outage }): Finding[] => {
    if (formerIds.includes(id ?? 0n)) return [];
    const finding = { step: "connection", severity: "problem", member: name } as const;
    if (areApart(members)) return [];
    if (endpoint === undefined) {
      if (members.some(isLeader) && hasFirstMembers(members)) return [];
      const start =
        "added, but never started: start it on an empty data directory with --initial-cluster-state existing";
      const leaderless = members.find(
        ({ status, outage }) => status?.last.leader === 0n || outage?.step === "no leader",
      );
      if (!leaderless || members.some(isLeader)) {
        const next = `etcdctl member remove ${hexId(id ?? 0n)}`;
        return [{ ...finding, text: `${start}, or remove it`, source: "member list", next }];
      }
      const text = `${start}. Removing it needs a quorum. If it cannot start, stop the other members, and follow the advice of this command`;
      const next = { next: INSPECT, nextOn: `${leaderless.name}, with etcd stopped` };
      return [{ ...finding, text, source: "member list", ...next }];
    }
    if (!outage || outage.step === "no leader" || outage.step === "repair") return [];
    if (outage.step === "login") {
      const text = `it answers, but refuses to tell its status: ${outage.problem}`;
      const next = outage.needsVoter ? "etcdctl doctor --endpoints VOTER" : "etcdctl doctor --user root";
      return [{ ...finding, step: "permission", cause: "permission", text, source: outage.advice, next }];
    }
    if (outage.step === "twin") {
      const text =
        `${outage.problem}; ${outage.advice}. Save a snapshot of each, and compare them with \`etcdutl diff\`. ` +
        "Then restore one cluster from the right one";
      return [
        {
          ...finding,
          step: "cluster",
          cause: "twin",
          text,
          source: "Status and member list",
          next: restoreCommands("RIGHT.db --initial-cluster NAME=PEER_URL,..."),
        },
      ];
    }
    if (outage.step === "cluster") {
      if (isContested(examination)) return [];
      const next =
        id === undefined ? "etcdctl endpoint status -w json" : `etcdctl member replace ${hexId(id)} --dry-run`;
      return [
        {
          ...finding,
          step: "cluster",
          text: [`${outage.problem}: ${outage.advice}`, ...sides.map(sideText)].join("\n"),
          source: "Status: cluster ID",
          next,
        },
      ];
    }
    // A proxy or a firewall may make some members unreachable from this machine.
    const isUnreachable = outage.step === "dns" || outage.step === "tcp";
    const peer = id === undefined ? undefined : connectedPeer(examination, hexId(id));
    if (isUnreachable && peer) {
      const text = `unreachable from this machine, but ${peer.name} is connected to it: ${outage.step}: ${outage.problem}`;
      const next = `etcdctl member list  # does this machine reach ${terminalText(endpoint)}?`;
      return [{ ...finding, severity: "notice", text, source: `metrics page: ${ACTIVE_PEERS}`, next }];
    }
    let { advice } = outage;
    const quorum = `the others have a quorum and ${keysText(examination.leaderKeys)}`;
    if (outage.silence === "not serving" && members.some(isLeader))
      advice =
        id === undefined
          ? `${quorum}, but list no member at this address. Its data may be another cluster's: stop it, and run \`${INSPECT}\``
          : `${quorum}. If you expect more keys, keep its data. Its log says why it does not join them`;
    else if (outage.silence === "not serving" && !members.some(answers))
      advice += `. If they run, \`etcdctl cluster doctor HOST...\` checks whether the peer certificates have expired. ${IF_LOST}`;
    else if (isUnreachable && !members.some(answers))
      advice += `${advice.endsWith("?") ? "" : "."} With SSH, \`etcdctl cluster doctor HOST...\` finds the cause on the hosts`;
    else if (isUnreachable && id !== undefined && members.some(isLeader))
      advice += `${advice.endsWith("?") ? "" : "."} If its data is lost, run ${JOIN}, or without SSH see \`etcdctl member replace --help\``;
    const text = `no answer: ${outage.step}: ${outage.problem}; ${advice}`;
    const next = probeOf(outage, endpoint) ?? { next: serviceCommands(examination).status, nextOn: name };
    return [{ ...finding, text, source: `a request to ${endpoint}`, ...next }];
  });
}

/** Finds that the members are unknown. The metrics of a learner still show which of them it cannot reach. */
export function checkListing(examination: Examination): readonly Finding[] {
  const { members } = examination;
  const answering = members.filter(({ status }) => status !== undefined);
  if (!isUnlisted(members) || answering.length === 0) return [];
  const finding = { step: "cluster", next: "etcdctl doctor --endpoints VOTER" } as const;
  const peers = answering.flatMap(({ metrics }) => [...(metrics?.last.valuesBy("Remote", ACTIVE_PEERS) ?? [])]);
  const lost = [...new Set(peers.flatMap(([id, active]) => (active > 0 && connectedPeer(examination, id) ? [] : id)))];
  const reason = answering.every(({ status }) => status?.last.isLearner)
    ? "a learner does not list the members"
    : "no endpoint has listed the members";
  const text = `${reason}, so only the given endpoints were examined: add a voter to --endpoints`;
  if (lost.length === 0) return [{ ...finding, severity: "notice", text, source: "member list" }];
  const source = `metrics page: ${ACTIVE_PEERS}`;
  return [{ ...finding, severity: "problem", text: `member ${lost.join(", ")} is not connected; ${text}`, source }];
}

/** Returns the command that looks into a failure of the connection; undefined if the member itself must be looked at. */
function probeOf({ step, isClientRefused }: Outage, endpoint: string): Pick<Finding, "next"> | undefined {
  const host = endpoint.replace(/^([a-z]+:\/\/)?([^/]*@)?/, "");
  if (step === "dns") return { next: shellCommand(["getent", "hosts", host.replace(/:\d+$/, "")]) };
  if (isClientRefused) return { next: "etcdctl doctor --cert CERT --key KEY" };
  if (step === "tls") return { next: shellCommand(["curl", "-v", `https://${host}/health`]) };
  return undefined;
}

/** Returns why the stored peer URLs are not the member's own; undefined if nothing shows that. */
function peerUrlProblem({ name, peerUrls, commandLine = [] }: MemberMeasurements): string | undefined {
  if (name !== "default" && peerUrls.join() === DEFAULT_PEER_URL) return "as after a restore without --initial-cluster";
  const flag = new Map(flagsOf(commandLine)).get("initial-advertise-peer-urls");
  return flag === undefined || flag.split(",").some((url) => peerUrls.includes(url))
    ? undefined
    : `but it runs with ${flag}`;
}

/** Finds a member whose stored peer URL is outdated. It keeps that URL, whatever its flags say. */
export const checkPeerUrls = ({ members }: Examination): readonly Finding[] =>
  members.flatMap((member): Finding[] => {
    const { name, id, peerUrls } = member;
    // With peers, their connections show whether the URL works.
    const problem = peerUrlProblem(members.length === 1 ? member : { ...member, commandLine: [] });
    if (id === undefined || problem === undefined) return [];
    const text =
      `its peer URL is ${peerUrls.join()}, ${problem}, so no other machine can join. ` +
      "Set the URL that its --initial-advertise-peer-urls has";
    const next = `etcdctl member update ${hexId(id)} --peer-urls PEER_URL`;
    return [{ step: "cluster", severity: "notice", member: name, text, source: "member list", next }];
  });

const LEADER_CHANGES = "etcd_server_leader_changes_seen_total";
const HOUR_SECONDS = 3_600;
/** Up to this many leader changes are normal, because starts and upgrades cause some. */
const USUAL_CHANGES = 3;

/** Finds elections between the two samples, and frequent leader changes since a member started. */
export function checkLeaderChanges(examination: Examination): readonly Finding[] {
  const { members, intervalMs, nowMs } = examination;
  const finding = { step: "leader changes" } as const;
  const next = `${serviceCommands(examination).wholeLog} | grep -i leader | tail`;
  for (const { name, status } of members) {
    const terms = status ? status.last.raftTerm - status.first.raftTerm : 0;
    if (terms <= 0) continue;
    const text = `${terms === 1 ? "an election" : `${terms} elections`} in ${formatMs(intervalMs)}: writes are blocked during an election`;
    return [{ ...finding, severity: "problem", text, source: `Status of ${name}: raft term`, next, nextOn: name }];
  }
  for (const member of members) {
    const changes = member.metrics?.last.value(LEADER_CHANGES) ?? 0;
    const startSeconds = member.metrics?.last.value("process_start_time_seconds");
    const hours = (nowMs / 1000 - (startSeconds ?? 0)) / HOUR_SECONDS;
    const isRecent = (increase(member, LEADER_CHANGES) ?? 0) > 0;
    if (!isRecent && (changes <= USUAL_CHANGES || changes < hours)) continue;
    const severity = isRecent ? "problem" : "notice";
    const time = startSeconds === undefined ? "since its start" : `in ${Math.max(1, Math.round(hours))} h`;
    const text = `${member.name} has seen ${changes} changes of leader ${time}`;
    return [{ ...finding, severity, text, source: `metrics page: ${LEADER_CHANGES}`, next, nextOn: member.name }];
  }
  return [];
}

/** Finds members that have not applied what was committed at the first sample, and learners that can be promoted. */
export function checkLag(examination: Examination): readonly Finding[] {
  if (isContested(examination)) return [];
  const { members, intervalMs } = examination;
  const committed = Math.max(...members.map(({ status }) => status?.first.raftIndex ?? 0));
  return members.flatMap(({ name, id, status, isLearner }): Finding[] => {
    // etcd 3.3 reports no applied index.
    if (!status || /^3\.[0-3]\./.test(status.last.version)) return [];
    const finding = { step: "lag", member: name, source: "Status: raft applied index" } as const;
    const missing = committed - status.last.raftAppliedIndex;
    if (missing > 0) {
      const applied = status.last.raftAppliedIndex - status.first.raftAppliedIndex;
      const subject = isLearner ? "the learner" : "it";
      const progress = applied > 0 ? `applied ${applied} since then` : "applied none of them";
      const text = `${subject} lacks ${missing} entries that were committed ${formatMs(intervalMs)} ago, and has ${progress}`;
      const next = { next: serviceCommands(examination).recentLog, nextOn: name };
      return [{ ...finding, severity: applied > missing ? "notice" : "problem", text, ...next }];
    }
    // An alarm comes first: the learner may be the member that is full.
    if (!isLearner || id === undefined || status.last.errors.length > 0) return [];
    const text = "the learner has caught up, but does not vote yet";
    return [{ ...finding, severity: "notice", text, next: `etcdctl member promote ${hexId(id)}` }];
  });
}

/** Finds members with different versions. Only neighbouring minor versions work together. */
export function checkVersions({ members }: Examination): readonly Finding[] {
  const byVersion = new Map<string, string[]>();
  for (const { name, status } of members) {
    if (status) byVersion.set(status.last.version, [...(byVersion.get(status.last.version) ?? []), name]);
  }
  if (byVersion.size < 2) return [];
  const minors = [...byVersion.keys()].map((version) => Number(version.split(".")[1]));
  const areIncompatible = Math.max(...minors) - Math.min(...minors) > 1;
  const list = [...byVersion].map(([version, names]) => `${version} on ${names.join(", ")}`).join("; ");
  const text = `the members have different versions: ${list}${areIncompatible ? "; they are incompatible" : ""}`;
  const severity = areIncompatible ? "problem" : "notice";
  const next = "etcdctl endpoint status --cluster -w table";
  return [{ step: "version", severity, text, source: "Status: version", next }];
}
