// Computes rates and latencies from the samples of each member.
import { hexId } from "@etcd-ts/cli";
import { alarmsIn } from "../../members/alarms.ts";
import { quorumOf } from "../../members/members.ts";
import { type Durations, durationsSince } from "../../members/metrics.ts";
import { limitOf } from "../../members/quota.ts";
import type { MemberMetrics, Sample } from "./sample.ts";

/** A member with its recent samples. */
export interface MemberSamples {
  readonly id: bigint;
  readonly name: string;
  readonly isLearner: boolean;
  /** Samples of the last minute, oldest first. */
  readonly samples: readonly Sample[];
  /** Set while the member does not answer or refuses the user, or while another one answers for it (`isUnchecked`). */
  readonly outage:
    | {
        readonly problem: string;
        readonly forMs: number;
        readonly isRefused?: boolean;
        readonly isUnchecked?: boolean | undefined;
      }
    | undefined;
}

export interface Report {
  /** Name of the leader; undefined if no member knows one. */
  readonly leader: string | undefined;
  /** Says why there is no leader, if too few voters answer. */
  readonly quorumProblem?: string | undefined;
  readonly revision: number;
  readonly alarms: readonly string[];
  readonly members: readonly MemberReport[];
  /** The methods that were called; undefined before the second sample. */
  readonly methods: readonly MethodRate[] | undefined;
  /** Says why the rates may be too low. */
  readonly ratesProblem?: string | undefined;
}

/** Undefined values are not known. */
export interface MemberReport {
  readonly id: string;
  readonly name: string;
  readonly isLeader: boolean;
  readonly isLearner: boolean;
  readonly outage: MemberSamples["outage"];
  readonly requestsPerSecond?: number | undefined;
  /** Log entries that the cluster has committed and this member has not applied. */
  readonly lag?: number | undefined;
  readonly fsync?: Latency | undefined;
  readonly commit?: Latency | undefined;
  readonly roundTrip?: Latency | undefined;
  readonly readSeconds?: number | undefined;
  readonly dbSize?: number | undefined;
  readonly dbSizeInUse?: number | undefined;
  readonly quotaBytes?: number | undefined;
  readonly watchers?: number | undefined;
}

export type Latency = {
  /** 99th percentile. */
  readonly seconds: number;
  /** False if nothing was measured in the last minute; the value then covers the time since the member's start. */
  readonly isRecent: boolean;
};

export type MethodRate = {
  readonly method: string;
  readonly perSecond: number;
  readonly errorsPerSecond: number;
};

const PERCENTILE = 0.99;

export function reportOf(members: readonly MemberSamples[]): Report {
  const present = members.filter(({ outage }) => !outage);
  const statuses = present.flatMap(({ samples }) => samples.at(-1)?.status ?? []);
  const committed = Math.max(0, ...statuses.map(({ raftIndex }) => raftIndex));
  // A partitioned member may still report an old leader; a learner does so until there is a new one.
  const newestFirst = statuses.filter(({ isLearner }) => !isLearner).sort((a, b) => b.raftTerm - a.raftTerm);
  const { leader = 0n } = newestFirst.find((status) => status.leader) ?? {};
  const voters = members.filter(({ isLearner }) => !isLearner);
  const answering = voters.filter(({ outage }) => !outage || outage.isRefused).length;
  const unchecked = voters.filter(({ outage }) => outage?.isUnchecked).length;
  const needed = quorumOf(voters.length);
  const nameOf = (id: bigint): string => members.find((member) => member.id === id)?.name ?? hexId(id);
  const steps = present.map(lastStep).filter((step) => step !== undefined);
  return {
    leader: leader === 0n ? undefined : nameOf(leader),
    quorumProblem:
      leader === 0n && answering > 0 && answering + unchecked < needed
        ? `the quorum is lost: ${answering} of ${voters.length} voters answer, ${needed} are needed`
        : undefined,
    revision: Math.max(0, ...statuses.map(({ header }) => header?.revision ?? 0)),
    alarms: alarmsIn(statuses).map(({ memberId, alarm }) => `${alarm} of ${nameOf(memberId)}`),
    members: members.map((member) => memberReport(member, { leader, committed })),
    methods: steps.length === 0 ? undefined : methodRates(steps),
    ratesProblem: steps.some(({ after }) => after.mayMissCalls)
      ? "rates may be incomplete: etcd 3.6.0 to 3.6.5 count only one client listener"
      : undefined,
  };
}

function memberReport(
  member: MemberSamples,
  cluster: { readonly leader: bigint; readonly committed: number },
): MemberReport {
  const { id, name, isLearner, samples, outage } = member;
  const last = samples.at(-1);
  const known = { id: hexId(id), name, isLearner, isLeader: id === cluster.leader, outage };
  if (outage || !last) return known;
  const { status, readMs, metrics } = last;
  const step = lastStep(member);
  return {
    ...known,
    requestsPerSecond: step && sum(methodRates([step]).map(({ perSecond }) => perSecond)),
    lag: Math.max(0, cluster.committed - status.raftAppliedIndex),
    fsync: latency(samples, ({ fsync }) => fsync),
    commit: latency(samples, ({ commit }) => commit),
    roundTrip: latency(samples, ({ roundTrip }) => roundTrip),
    readSeconds: readMs === undefined ? undefined : readMs / 1000,
    dbSize: status.dbSize,
    dbSizeInUse: status.dbSizeInUse,
    quotaBytes: limitOf(status, metrics?.quotaBytes),
    watchers: metrics?.watchers,
  };
}

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

interface Step {
  readonly before: MemberMetrics;
  readonly after: MemberMetrics;
  readonly seconds: number;
}

/** Returns the metrics of the last two samples. */
function lastStep({ samples }: MemberSamples): Step | undefined {
  const [first, last] = samples.slice(-2);
  if (!first?.metrics || !last?.metrics) return undefined;
  return { before: first.metrics, after: last.metrics, seconds: (last.atMs - first.atMs) / 1000 };
}

/** Returns the rate of each method, summed over the members, the highest first. */
function methodRates(steps: readonly Step[]): readonly MethodRate[] {
  const names = new Set(steps.flatMap(({ after }) => [...after.received.keys(), ...after.failed.keys()]));
  const rate = (method: string, counts: "received" | "failed"): number =>
    sum(
      steps.map(
        ({ before, after, seconds }) =>
          ((after[counts].get(method) ?? 0) - (before[counts].get(method) ?? 0)) / seconds,
      ),
    );
  return [...names]
    .map((method) => ({ method, perSecond: rate(method, "received"), errorsPerSecond: rate(method, "failed") }))
    .filter(({ perSecond, errorsPerSecond }) => perSecond > 0 || errorsPerSecond > 0)
    .sort((a, b) => b.perSecond - a.perSecond || (a.method < b.method ? -1 : 1));
}

function latency(
  samples: readonly Sample[],
  pick: (metrics: MemberMetrics) => Durations | undefined,
): Latency | undefined {
  const [first, last] = [samples[0], samples.at(-1)].map((sample) => sample?.metrics && pick(sample.metrics));
  if (!last || last.count === 0) return undefined;
  const isRecent = first !== undefined && first.count < last.count;
  return { seconds: percentile(isRecent ? durationsSince(first, last) : last, PERCENTILE), isRecent };
}

/**
 * Estimates a percentile as Prometheus does, by linear interpolation within a bucket. In the +Inf bucket, the result is
 * the highest finite bound.
 */
export function percentile({ count, buckets }: Durations, part: number): number {
  const rank = count * part;
  const at = buckets.findIndex((bucket) => bucket.count >= rank);
  const bucket = buckets[at];
  const below = buckets[at - 1] ?? { bound: 0, count: 0 };
  if (!bucket || bucket.bound === Number.POSITIVE_INFINITY) return below.bound;
  return below.bound + ((bucket.bound - below.bound) * (rank - below.count)) / (bucket.count - below.count);
}
