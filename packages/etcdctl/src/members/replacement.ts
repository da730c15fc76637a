// Decides whether a member can be replaced. etcd checks the new member only when it is added, which is after the old one
// is gone, so its rules are repeated here.
import { setTimeout as delay } from "node:timers/promises";
import { badArgs, ERROR, ExitError, quote } from "@etcd-ts/cli";
import { parseEtcdUrl } from "@etcd-ts/formats/go/url";
import type { Member } from "@etcd-ts/client/wire";
import { kindOf } from "../errors.ts";
import type { Requirement } from "../maintenance/plan.ts";
import { isHidden, silenceText } from "../maintenance/links.ts";
import { type Answering, type Survey, titleOf } from "../maintenance/survey.ts";
import { quorumOf } from "./members.ts";
import { isOwnServer, METRICS_ADVICE, type MemberMetrics } from "./member-metrics.ts";
import { checkedUrls } from "./arguments.ts";
import { toleratesDownVoters } from "./versions.ts";

/** etcd counts a member as connected only after five seconds. */
const UNHEALTHY_TIMEOUT_MS = 12_000;
const RETRY_PAUSE_MS = 500;

export interface Replacement {
  /** Undefined if the new member is only added. */
  readonly old: Member | undefined;
  readonly name: string;
  /** Peer URLs, comma separated. */
  readonly urls: string;
  readonly isLearner: boolean;
}

export const votersText = (voters: number, answering: number): string =>
  `${answering} of ${voters} voters answer, ${quorumOf(voters)} are needed`;

/** Returns the number of voters without the old member, and those of them that answer. */
export const remainingVoters = ({ members, voters }: Survey, old: Member | undefined) => ({
  count: members.filter(({ id, isLearner }) => id !== old?.id && !isLearner).length,
  answering: voters.filter(({ member }) => member.id !== old?.id),
});

/** @throws ExitError if no member could start with this name and these URLs */
export function checkNewMember({ name, urls }: Replacement): void {
  if (name === "") throw badArgs("the old member has no name, because it never started: set --name");
  if (/[,=]/.test(name)) throw badArgs(`--initial-cluster cannot hold the name ${quote(name)}: set another --name`);
  const addresses = checkedUrls(urls).map(addressOf);
  if (new Set(addresses).size < addresses.length) throw badArgs("--peer-urls has the same address twice");
}

/** Two members cannot listen at one address, whatever their schemes. */
function addressOf(url: string): string {
  const { host, path } = parseEtcdUrl(url);
  return `${host.toLowerCase()}${path}`;
}

/**
 * @param needsAllVoters whether etcd adds a member only while all voters are connected; undefined if that is unknown
 * @throws ExitError if the removal would break the quorum, or etcd would refuse the new member
 */
export function checkReplacement(cluster: Survey, replacement: Replacement, needsAllVoters: boolean | undefined): void {
  const { old, name, urls, isLearner } = replacement;
  const refuse = (text: string): never => {
    throw new ExitError(ERROR, text);
  };
  for (const member of cluster.members.filter(({ id }) => id !== old?.id)) {
    const taken = urls.split(",").find((url) => member.peerUrls.map(addressOf).includes(addressOf(url)));
    if (taken !== undefined) refuse(`${titleOf(member)} already has the peer URL ${quote(taken)}`);
    if (member.name === name) refuse(`${titleOf(member)} already has this name`);
    if (member.isLearner && isLearner && !old?.isLearner) {
      refuse(`the new member must join as a learner, but ${titleOf(member)} is one: promote or remove it first`);
    }
  }
  const { count, answering } = remainingVoters(cluster, old);
  if (count === 0) refuse("it is the only voter: add another member first");
  const silent = cluster.silent.filter(({ member }) => member.id !== old?.id && !member.isLearner);
  const where = silent.map(silenceText).join("; ");
  const mayBeRefused = silent.length > 0 && (needsAllVoters !== false || answering.length < quorumOf(count + 1));
  // The advice below would have the operator remove a healthy member.
  if (mayBeRefused && silent.some(isHidden)) refuse(`not all voters can be checked: ${where}`);
  if (answering.length < quorumOf(count)) {
    refuse(`this would stop the cluster: without that member, ${votersText(count, answering.length)}; ${where}`);
  }
  if (silent.length > 0 && (needsAllVoters || answering.length < quorumOf(count + 1))) {
    refuse(`etcd would refuse the new member while ${where}; start that member, or remove it first`);
  }
  if (silent.length > 0 && needsAllVoters === undefined) {
    refuse(
      `it is unknown whether the cluster accepts a new member while ${where}; start that member, or remove it first. ` +
        `For a member of etcd-ts, which accepts it, ${METRICS_ADVICE}`,
    );
  }
}

/** Returns whether this member refuses a new one unless it is connected to all voters; undefined if that is unknown. */
async function needsAllVoters(metrics: MemberMetrics, voter: Answering): Promise<boolean | undefined> {
  if (toleratesDownVoters(voter.status.version)) return false;
  // This server does not either, whichever version it reports.
  const page = await metrics.read(voter);
  return page && !isOwnServer(page);
}

export async function replacementRequirement(
  metrics: MemberMetrics,
  cluster: Survey,
  replacement: Replacement,
): Promise<Requirement> {
  const { count, answering } = remainingVoters(cluster, replacement.old);
  const asked = answering.length === count ? [] : answering;
  const needs = await Promise.all(asked.map((voter) => needsAllVoters(metrics, voter)));
  const areAllNeeded = asked.length === 0 || needs.includes(true) || (needs.includes(undefined) ? undefined : false);
  return (found) => checkReplacement(found, replacement, areAllNeeded);
}

/** Repeats a change of the members that etcd refuses because another has only just started. */
export async function untilHealthy<T>(change: () => Promise<T>): Promise<T> {
  const deadlineMs = performance.now() + UNHEALTHY_TIMEOUT_MS;
  for (;;) {
    try {
      return await change();
    } catch (error) {
      if (kindOf(error) !== "Unhealthy" || performance.now() > deadlineMs) throw error;
      await delay(RETRY_PAUSE_MS);
    }
  }
}
