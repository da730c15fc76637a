// Finds out whether voters run although their client ports are out of reach, as on loopback or behind a firewall.
import { setTimeout as delay } from "node:timers/promises";
import { hexId } from "@etcd-ts/cli";
import type { Member } from "@etcd-ts/client/wire";
import type { MemberMetrics } from "../members/member-metrics.ts";
import { fetchPage, type Metrics, NoHttpError } from "../members/metrics.ts";
import { ACTIVE_PEERS, hasHeardFrom, hasLiveLink, IDLE_STREAM_MS, isActivePeer } from "../members/peer-traffic.ts";
import { type Answering, type Silent, type Survey, titleOf } from "./survey.ts";

const POLL_INTERVAL_MS = 250;
const POLLS_MAX = (2 * IDLE_STREAM_MS) / POLL_INTERVAL_MS;
/** Enough for a raft heartbeat, which alone can contradict a gauge of 0. */
const INACTIVE_POLLS_MAX = 3;
const PEER_PORT_TIMEOUT_MS = 3_000;

export const isOutOfReach = ({ member, barrier }: Silent): boolean => barrier !== undefined && !member.isLearner;

/** Returns whether there is reason to think that a silent voter runs. */
export const isHidden = (voter: Silent): boolean =>
  isOutOfReach(voter) && (voter.link?.isUp ?? voter.barrier === "other member");

/** Returns whether a process reacts at one of the member's peer URLs, if only to demand a certificate. */
async function peerPortReacts(member: Member | undefined): Promise<boolean> {
  const asked = (member?.peerUrls ?? []).map((url) =>
    fetchPage(`${url}/version`, url.startsWith("https:") ? { skipVerify: true } : undefined, PEER_PORT_TIMEOUT_MS).then(
      () => true,
      (error: NodeJS.ErrnoException) =>
        error instanceof NoHttpError || /^(?:ERR_SSL|EPROTO|EPIPE)/.test(error.code ?? ""),
    ),
  );
  return (await Promise.all(asked)).includes(true);
}

/**
 * Returns those of the peers whose ports are dead. An etcd follower goes on sending to a frozen or switched-off machine
 * until TCP gives up. Returns none if even the leader's peer port is out of reach from here.
 */
async function deadPeers({ members }: Survey, witness: Answering, remotes: readonly string[]): Promise<string[]> {
  const reactions = await Promise.all(
    remotes.map((remote) => peerPortReacts(members.find(({ id }) => hexId(id) === remote))),
  );
  const dead = remotes.filter((_, i) => !reactions[i]);
  const leader = members.find(({ id }) => id === witness.status.leader);
  return dead.length > 0 && (await peerPortReacts(leader)) ? dead : [];
}

interface PeerLinks {
  readonly connected: readonly string[];
  /** Those of them to which it only sends. */
  readonly unheard: readonly string[];
  readonly page: Metrics;
}

/** Returns the peers to which `witness` is connected; undefined if its metrics do not tell. */
export async function peerLinks(
  metrics: MemberMetrics,
  witness: Answering,
  remotes: readonly string[],
): Promise<PeerLinks | undefined> {
  const first = await metrics.read(witness);
  if (first?.value(ACTIVE_PEERS) === undefined) return undefined;

  for (let polls = 1; ; polls++) {
    await delay(POLL_INTERVAL_MS);
    const last = await metrics.read(witness);
    if (!last) return undefined;
    const readings = { first, last };
    const connected = remotes.filter((remote) => hasHeardFrom(readings, remote) || hasLiveLink(readings, remote));
    const isDecided = (remote: string): boolean =>
      connected.includes(remote) || polls >= (isActivePeer(last, remote) ? POLLS_MAX : INACTIVE_POLLS_MAX);
    if (!remotes.every(isDecided)) continue;

    return { connected, unheard: connected.filter((remote) => !hasHeardFrom(readings, remote)), page: last };
  }
}

/** Sets the `link` of each voter that is out of reach. Asks the leader if it can, which hears from every member. */
export async function withLinks(found: Survey, metrics: MemberMetrics): Promise<Survey> {
  const remotes = found.silent.filter(isOutOfReach).map(({ member }) => hexId(member.id));
  if (remotes.length === 0) return found;

  const withEach = (linkOf: (remote: string) => Silent["link"]): Survey => ({
    ...found,
    silent: found.silent.map((each) => (isOutOfReach(each) ? { ...each, link: linkOf(hexId(each.member.id)) } : each)),
  });
  for (const witness of found.voters.toReversed()) {
    const links = await peerLinks(metrics, witness, remotes);
    if (!links) continue;
    const dead = await deadPeers(found, witness, links.unheard);
    const isUp = (remote: string): boolean => links.connected.includes(remote) && !dead.includes(remote);
    return withEach((remote) => ({ isUp: isUp(remote), witness: witness.member }));
  }
  return withEach(() => undefined);
}

/** Says where a member does not answer, and whether it runs all the same. */
export function silenceText({ member, problem, barrier, link }: Silent): string {
  if (link?.isUp) return `${titleOf(member)} runs, but ${problem}`;
  if (link && barrier === "other member")
    return `${titleOf(member)} is down or cut off: ${titleOf(link.witness)} does not hear from it`;
  return `${titleOf(member)} ${problem}`;
}
