// Checks for slow links between members.
import { hexId, shellCommand } from "@etcd-ts/cli";
import { isOwnServer } from "../../../members/member-metrics.ts";
import { addressOf } from "../../../failure/diagnose.ts";
import type { Finding } from "../finding.ts";
import { type Examination, type MemberMeasurements, type Timing, timing } from "../measurements.ts";
import { formatTiming, quorumWaitMs, severityOf } from "./latency.ts";

export const ROUND_TRIP = "etcd_network_peer_round_trip_time_seconds";
/**
 * etcd recommends a heartbeat interval of about one round trip, and an election timeout of ten round trips. The default
 * heartbeat interval is 100 ms.
 */
const ROUND_TRIP_LIMITS = { noticeMs: 50, problemMs: 100, stallMs: 500 };

/**
 * etcd counts the wait for a starting peer as a round trip, and with its check of hashes that wait takes 14 s. It reports
 * a moving average, which loses an eighth of that value every 4 s, and is below the limits after this time.
 */
const SETTLING_MS = 180_000;

type Cluster = Pick<Examination, "members" | "nowMs">;

interface SlowLink {
  readonly from: MemberMeasurements;
  readonly to: MemberMeasurements;
  readonly time: Timing;
  readonly severity: Finding["severity"];
}

const slowLinks = (members: readonly MemberMeasurements[]): readonly SlowLink[] =>
  members.flatMap((from) =>
    members.flatMap((to) => {
      const time = to.id === undefined ? undefined : timing(from, ROUND_TRIP, { To: hexId(to.id) });
      const severity = time && severityOf(time, ROUND_TRIP_LIMITS);
      return time && severity ? { from, to, time, severity } : [];
    }),
  );

/** Returns how long a member has run, by its own clock; infinite if it does not tell. */
function uptimeMs({ metrics, clock }: MemberMeasurements, nowMs: number): number {
  const startSeconds = metrics?.last.value("process_start_time_seconds");
  return startSeconds === undefined ? Number.POSITIVE_INFINITY : nowMs + (clock?.fromMs ?? 0) - 1000 * startSeconds;
}

/** Returns whether the start of a member may explain the time. It does not if the reads just made were as slow. */
const mayBeFromStart = ({ from, to, time }: SlowLink): boolean =>
  ![from, to].every(({ metrics }) => isOwnServer(metrics?.last)) &&
  [from, to].every(({ calls }) => quorumWaitMs(calls) < time.meanMs / 2);

const isUnsettled = (link: SlowLink, nowMs: number): boolean =>
  mayBeFromStart(link) && [link.from, link.to].some((member) => uptimeMs(member, nowMs) < SETTLING_MS);

/** Returns whether an average since the start has no more slow values than the first minutes account for. */
function hasOnlySlowStart(link: SlowLink, nowMs: number): boolean {
  const { from, to, time } = link;
  if (time.isRecent || !mayBeFromStart(link)) return false;

  const buckets = from.metrics?.last.durations(ROUND_TRIP, { To: hexId(to.id ?? 0n) })?.buckets;
  const fastCount = buckets?.findLast(({ bound }) => 1000 * bound < ROUND_TRIP_LIMITS.problemMs)?.count ?? 0;
  return time.count - fastCount <= (time.count * SETTLING_MS) / uptimeMs(from, nowMs);
}

/** Returns the line for "Not checked", if a link looks slow but cannot be judged yet. */
export function uncheckedLinks({ members, nowMs }: Cluster): readonly string[] {
  const links = slowLinks(members).filter((link) => isUnsettled(link, nowMs));
  const names = [...new Set(links.flatMap(({ from, to }) => [from.name, to.name]))].sort();
  if (names.length === 0) return [];
  return [
    `network between ${names.join(", ")}: for three minutes after a member's start, etcd's round trip times include the wait for that member; run this command again later`,
  ];
}

export const checkNetwork = ({ members, intervalMs, nowMs }: Examination): readonly Finding[] =>
  slowLinks(members)
    .filter((link) => !isUnsettled(link, nowMs) && !hasOnlySlowStart(link, nowMs))
    .map(({ from, to, time, severity }): Finding => {
      const text = `round trip to ${to.name} takes ${formatTiming(time, intervalMs)}`;
      // etcd 3.5 measures round trips every 30 s, so a short interval may contain no measurement.
      const next = time.isRecent
        ? {
            next: shellCommand(["ping", "-c", "10", addressOf(to.peerUrls[0] ?? to.name, undefined).host]),
            nextOn: from.name,
          }
        : { next: "etcdctl doctor --interval 35s" };
      return { step: "network", severity, member: from.name, text, source: `metrics page: ${ROUND_TRIP}`, ...next };
    });
