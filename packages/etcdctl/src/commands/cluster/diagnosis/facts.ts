// The facts about a cluster that its hosts and members show, even if it has no leader, or has split into several.
import type { ComparedCluster, ComparedCopy } from "@etcd-ts/cli/operations";
import type { MissingMount } from "../../../agent/mounts.ts";
import type { MemberStatus, View } from "../../../agent/view.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Unreached } from "../../../hosts/session.ts";
import type { HostError } from "../../../hosts/steps.ts";
import { idOf, memberReplacedBy } from "../common/members.ts";
import type { JobRecord } from "../job/record.ts";
import type { Job } from "../job/state.ts";

export type Member = ComparedCluster["members"][number];

export interface HostState {
  readonly machine: Machine;
  /** What its own member answers. */
  readonly view: View | undefined;
  readonly status: MemberStatus | undefined;
  /** It names a leader, but has not served at any of several looks. */
  readonly isStalled: boolean;
  /** Undefined if it has no data, or if that cannot be read. */
  readonly copy: ComparedCopy | undefined;
  readonly readError: HostError | undefined;
  readonly missingMounts: readonly MissingMount[];
  /** What etcd has logged since its last start; empty while it runs. */
  readonly lastLog: string;
  /** Its member answers, although its WAL is incomplete or damaged, so it would not start again. */
  readonly hasDamagedWal: boolean;
  /** The peer URLs in its settings, if those that the cluster has stored do not lead to this host any more. */
  readonly newPeerUrls: readonly string[] | undefined;
  /** systemd has not loaded a change of its unit, so its next start is unknown. */
  readonly isUnitEdited: boolean;
  readonly record: JobRecord | undefined;
}

/** A member that none of the examined hosts has. */
export interface MissingMember {
  readonly member: Member;
  /** Its peer URL or its client URL answers a host, or this machine. */
  readonly answers: boolean;
  readonly status: MemberStatus | undefined;
  readonly isStalled: boolean;
}

/** The hosts whose raft logs continue each other. Their IDs do not tell, because members on empty disks get the old ones again. */
export interface FoundCluster extends Pick<ComparedCluster, "id" | "hasKeys" | "members"> {
  readonly hosts: readonly HostState[];
  /** The one with the newest data. */
  readonly source: HostState;
  /** An intact database that the WAL of a damaged source continues. */
  readonly base: { readonly machine: Machine; readonly database: string } | undefined;
  readonly missing: readonly MissingMember[];
  readonly hasLeader: boolean;
  readonly alarms: readonly string[];
  /** Compared only under a CORRUPT alarm: the pairs of member IDs whose hashes differ. Undefined if that is unknown. */
  readonly differentHashes: readonly (readonly string[])[] | undefined;
}

export interface Outage {
  readonly hosts: readonly HostState[];
  /** The listed hosts that could not be examined. */
  readonly unexamined: readonly Unreached[];
  /** Those that have never had a key count only if there is no other. */
  readonly clusters: readonly FoundCluster[];
  /** The restore or recovery of which a host has a record. */
  readonly job: Job | undefined;
}

export const isRunning = ({ machine }: HostState): boolean => machine.data.isRunning;
export const revisionOf = ({ status, machine }: HostState): number | undefined =>
  status?.revision ?? machine.data.revision;
export const machinesOf = (hosts: readonly HostState[]): Machine[] => hosts.map(({ machine }) => machine);
export const votersIn = ({ members }: FoundCluster): Member[] => members.filter(({ isLearner }) => !isLearner);
export const missingVoters = ({ missing }: FoundCluster): MissingMember[] =>
  missing.filter(({ member }) => !member.isLearner);

/** The leader has found that its log lacks entries which it had acknowledged. */
export const hasExitedOnLostEntries = ({ lastLog }: HostState): boolean =>
  /tocommit\(\d+\) is out of range/.test(lastLog);

/** Returns the member in whose place the host would start, and which its join replaces. */
export function memberFor({ settings }: Machine, members: readonly Member[]): Member | undefined {
  const identity = { name: settings.flag("name"), peerUrls: settings.list("initial-advertise-peer-urls"), id: "" };
  const found = memberReplacedBy(
    identity,
    members.map((member) => ({ ...member, peerUrls: member.peerURLs })),
  );
  return members.find(({ id }) => id === found?.id);
}

/** A host stands for a member if it has its data, or would start in its place. */
export const standsFor = (machine: Machine, member: Member): boolean =>
  idOf(machine) === member.id || memberFor(machine, [member]) !== undefined;

/** Returns the cluster ID with the term and index of the host's last raft entry; undefined if it has no keys. */
export function positionOf(host: HostState, { clusters }: Outage): string | undefined {
  const cluster = clusters.find(({ hosts, hasKeys }) => hasKeys && hosts.includes(host));
  return cluster && `${cluster.id}/${host.copy?.lastTerm}/${host.copy?.lastIndex}`;
}
