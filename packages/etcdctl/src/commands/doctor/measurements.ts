// Input of the checks, collected by examine.ts.
import type { StatusResponse } from "@etcd-ts/client/wire";
import type { Finding as Diagnosis } from "../../failure/diagnose.ts";
import { durationsSince, type Metrics, slowestSeconds } from "../../members/metrics.ts";
import { limitOf, QUOTA_METRIC, quotaOf as reportedQuota } from "../../members/quota.ts";
import type { Difference } from "../../members/hashes.ts";

export interface Examination {
  readonly members: readonly MemberMeasurements[];
  /** Time between the two samples of each member. */
  readonly intervalMs: number;
  /** Wall-clock time of the examination. */
  readonly nowMs: number;
  readonly certificates: readonly Certificate[];
  readonly differences: readonly Difference[];
  /** Pairs of members that were compared without a result. */
  readonly undecided?: readonly Difference["ids"][];
  /** Whether the hashes of all voters that answer were compared, and are equal. */
  readonly areHashesEqual?: boolean;
  /** Listed members that the leader's raft node does not have. */
  readonly formerIds?: readonly bigint[];
  /** Set if the endpoints serve several clusters. The first is that of `members`. */
  readonly sides?: readonly Side[];
  /** The number of keys at the leader. Read only if a member runs but does not serve, as beside an empty majority. */
  readonly leaderKeys?: number | undefined;
  /** The version to which the operator wants to change, such as `3.6`. */
  readonly targetVersion?: string;
  /** The cluster that all members should belong to. */
  readonly restored?: RestoredCluster | undefined;
  /** Whether the members are known to run as kubeadm's static pods. */
  readonly isKubeadm?: boolean;
  /** If the endpoints name pods: the first words of a kubectl command for them. */
  readonly kubectlWords?: readonly string[] | undefined;
  /** What could not be checked, and why. */
  readonly unchecked: readonly string[];
}

/** The result of a restore, and the revision at which it has started. */
export interface RestoredCluster {
  readonly clusterId: bigint;
  readonly revision: number;
}

/** One of several clusters. What it does not tell this user is undefined. */
export interface Side {
  readonly clusterId: bigint;
  /** The examined members and endpoints that serve it. */
  readonly names: readonly string[];
  /** The newest of those. */
  readonly source: { readonly name: string; readonly endpoint: string; readonly canSave: boolean };
  /** The names in its own member list. */
  readonly members: readonly string[] | undefined;
  readonly revision: number | undefined;
  readonly keys: number | undefined;
}

export interface MemberMeasurements {
  /** The member's name, or its ID or endpoint if it has none. */
  readonly name: string;
  /** Undefined for an endpoint that belongs to no known member. */
  readonly id: bigint | undefined;
  readonly isLearner: boolean;
  /** Endpoint to which the requests were sent; undefined if the member has never started, and so has no client URL. */
  readonly endpoint: string | undefined;
  readonly peerUrls: readonly string[];
  /** Undefined if the member does not show it. It may contain secrets. */
  readonly commandLine?: readonly string[];
  /** Read only for a target version. Undefined if unknown. */
  readonly servesV2?: boolean | undefined;
  /** Its status at the start and at the end; undefined if it does not answer. */
  readonly status: Samples<StatusResponse> | undefined;
  /** The hexadecimal ID of the member that answers in its place. It then has neither a status nor an outage. */
  readonly answeredBy?: string;
  /** Set with `answeredBy`: all members advertise its client URL, so it leads to a balancer or to the local member. */
  readonly hasCommonUrl?: boolean;
  /** Whether its client port answers calls, but no request for a page. */
  readonly servesOnlyGrpc?: boolean;
  /** Why the member does not answer: the step at which a call fails. */
  readonly outage: Outage | undefined;
  /** Undefined if its metrics could not be read. */
  readonly metrics: Samples<Metrics> | undefined;
  readonly calls: readonly CallTimes[];
  /** Time of TCP's handshake, which the kernel answers however busy the member is. Measured only after a slow call. */
  readonly handshakeMs?: number | undefined;
  /** Error of a linearizable read. */
  readonly readError: string | undefined;
  /** How far its clock is ahead of this machine's; undefined if its response contains no time. */
  readonly clock: Range | undefined;
}

export type Outage = Pick<Diagnosis, "problem" | "advice" | "isClientRefused" | "silence"> & {
  readonly step: Diagnosis["step"] | "login" | "cluster" | "twin" | "etcd";
  /** Set with the step `repair`, if the member reports it. */
  readonly databaseState?: string | undefined;
  /** Set with the step `login`, if --user is set but could not log in. */
  readonly needsVoter?: boolean;
};

export interface Samples<T> {
  readonly first: T;
  readonly last: T;
}

/** Lower and upper bound of a value that is not known exactly. */
export interface Range {
  readonly fromMs: number;
  readonly toMs: number;
}

export interface CallTimes {
  /** Time of a Status call, which a member answers without contacting other members. */
  readonly statusMs: number;
  /** Time of a linearizable read, for which a quorum must confirm the leader. */
  readonly readMs: number;
}

export interface Certificate {
  /** `server certificate`, `peer certificate` or `client certificate`, or the name of a CA. */
  readonly title: string;
  readonly isAuthority?: boolean;
  readonly validFromMs: number;
  readonly validToMs: number;
  /** Name of the member that uses it. */
  readonly member: string | undefined;
  /** Command that prints its dates. */
  readonly command: string;
  /** Set for a certificate that a member presents, and that others verify. */
  readonly fitness?: Fitness | undefined;
}

export interface Fitness {
  readonly role: "server" | "peer";
  readonly allowsServer: boolean;
  readonly allowsClient: boolean;
  /** The member's host, if the certificate is for none of its URLs. */
  readonly missingHost: string | undefined;
  /** Those of the certificate, and of the others that the member sends with it. */
  readonly issuers: readonly Issuer[];
}

export interface Issuer {
  readonly name: string;
  readonly keyId: string | undefined;
}

/** Returns whether a member has answered, if only to refuse the user. */
export const answers = ({ status, outage }: MemberMeasurements): boolean =>
  status !== undefined || outage?.step === "login" || outage?.step === "no leader";

/** Returns whether no endpoint has listed the members, as a learner does not. */
export const isUnlisted = (members: readonly MemberMeasurements[]): boolean =>
  members.every(({ id }) => id === undefined);

/** Returns whether every member of the cluster has told its status. */
export const isComplete = (members: readonly MemberMeasurements[]): boolean =>
  !isUnlisted(members) && members.every(({ status }) => status !== undefined);

export const isLeader = ({ id, status, metrics }: MemberMeasurements): boolean =>
  status ? id !== undefined && status.last.leader === id : metrics?.last.value("etcd_server_is_leader") === 1;

export const REPAIRS_METRIC = "etcd_ts_database_repairs_total";

/** Returns whether a member of etcd-ts has repaired its database since its start. */
export const wasRepaired = ({ metrics }: Pick<MemberMeasurements, "metrics">): boolean =>
  Boolean(metrics?.last.value(REPAIRS_METRIC));

/** Returns how much a counter has grown between the two samples. */
export function increase({ metrics }: MemberMeasurements, name: string): number | undefined {
  const [first, last] = [metrics?.first.value(name), metrics?.last.value(name)];
  return first === undefined || last === undefined ? undefined : last - first;
}

export interface Timing {
  readonly count: number;
  readonly meanMs: number;
  /** Lower bound of the longest duration, from the histogram buckets. */
  readonly slowestMs: number;
  /** False if nothing was measured between the samples; the values then cover the time since the member's start. */
  readonly isRecent: boolean;
}

/** Returns the durations measured between the two samples or, if there were none, since the start of the member. */
export function timing(
  { metrics }: MemberMeasurements,
  name: string,
  labels: Readonly<Record<string, string>> = {},
): Timing | undefined {
  const first = metrics?.first.durations(name, labels);
  const last = metrics?.last.durations(name, labels);
  if (!last || last.count === 0) return undefined;
  // A smaller count shows that the member has restarted in between.
  const isRecent = last.count > (first?.count ?? 0);
  const durations = isRecent && first ? durationsSince(first, last) : last;
  const { count, seconds } = durations;
  return { count, meanMs: (seconds / count) * 1000, slowestMs: slowestSeconds(durations) * 1000, isRecent };
}

/** Returns the quota of a member's database in bytes; undefined if it is disabled or not reported. */
export const quotaOf = ({ status, metrics }: MemberMeasurements): number | undefined =>
  limitOf(status?.last, metrics?.last.value(QUOTA_METRIC));

/** Like {@link quotaOf}, but infinite if the quota is disabled. */
export const reportedQuotaOf = ({ status, metrics }: MemberMeasurements): number | undefined =>
  reportedQuota(status?.last, metrics?.last.value(QUOTA_METRIC));
