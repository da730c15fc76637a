// Finds running members that their peers cannot reach. Such a cluster works until its leader changes.
import { hexId } from "@etcd-ts/cli";
import {
  ACTIVE_PEERS,
  hasHeardFrom,
  hasLiveLink,
  IDLE_STREAM_MS,
  isActivePeer,
} from "../../../members/peer-traffic.ts";
import type { Finding } from "../finding.ts";
import type { Examination, MemberMeasurements } from "../measurements.ts";
import { serviceCommands } from "../service-commands.ts";

export { ACTIVE_PEERS };

/** Returns a member that is connected to `remote`. */
export function connectedPeer({ members, intervalMs }: Examination, remote: string): MemberMeasurements | undefined {
  const leader = members.find(({ metrics }) => metrics?.last.value("etcd_server_is_leader") === 1);
  const mayMissTraffic = !leader && intervalMs < IDLE_STREAM_MS;
  return (leader ? [leader] : members).find(
    ({ metrics }) => metrics && (mayMissTraffic ? isActivePeer(metrics.last, remote) : hasLiveLink(metrics, remote)),
  );
}

/** Returns whether a member had a leader in both samples. Any other is starting, or has a finding of its own. */
const isSettled = ({ status }: MemberMeasurements): boolean =>
  status !== undefined && status.first !== status.last && status.first.leader !== 0n && status.last.leader !== 0n;

function lacksLink({ metrics }: MemberMeasurements, remote: string): boolean {
  if (!metrics) return false;
  const { first, last } = metrics;
  const isDown = [first, last].every((page) => page.value(ACTIVE_PEERS) !== undefined && !isActivePeer(page, remote));
  return isDown && !hasHeardFrom(metrics, remote);
}

export function checkPeerLinks(examination: Examination): readonly Finding[] {
  const { members } = examination;
  const settled = members.filter(isSettled);
  return members.flatMap((member): Finding[] => {
    const { id, name, peerUrls, answeredBy } = member;
    if (id === undefined || !(isSettled(member) || answeredBy)) return [];
    const peers = settled.filter((peer) => peer.id !== id && lacksLink(peer, hexId(id))).map((peer) => peer.name);
    if (peers.length === 0) return [];
    const finding = {
      step: "connection",
      severity: "problem",
      member: name,
      source: `metrics page: ${ACTIVE_PEERS}`,
    } as const;
    // A URL that only two members share proves nothing: a copy publishes its machine's URL as that of the original.
    if (member.hasCommonUrl) {
      const text = `${peers.join(" and ")} cannot reach it at its peer URL ${peerUrls.join(",")}, so it is down or cut off. If it is down, start it`;
      return [{ ...finding, text, next: serviceCommands(examination).recentLog, nextOn: name }];
    }
    if (answeredBy) {
      const text =
        `${peers.join(" and ")} cannot reach it, and member ${answeredBy} answers at its client URL. Behind a load balancer, it may only be down. ` +
        "Otherwise its machine runs on a copy of that member's data directory: stop etcd there, restart that member, and replace this one";
      return [{ ...finding, text, next: serviceCommands(examination).recentLog, nextOn: name }];
    }
    const text =
      `${peers.join(" and ")} cannot reach it at its peer URL ${peerUrls.join(",")}, so the next failure may stop the cluster. ` +
      "Check the firewall and the peer certificates. If its address has changed, set the new one";
    const next = `etcdctl member update ${hexId(id)} --peer-urls PEER_URL`;
    return [{ ...finding, text, next }];
  });
}
