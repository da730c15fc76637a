// Steps of a request whose durations a member measures itself.
import { type Examination, isLeader, type Timing, timing } from "../measurements.ts";
import { type Finding, formatMs } from "../finding.ts";

interface Limits {
  /** Thresholds for the average duration: for a notice, and for a problem. */
  readonly noticeMs: number;
  readonly problemMs: number;
  /** A single longer duration is a problem, because other members may mistake it for a failure. */
  readonly stallMs: number;
}

interface MeasuredStep extends Limits {
  readonly step: "disk sync" | "backend commit" | "apply" | "processor";
  readonly metric: string;
  readonly command: string;
}

/** Half of the default election timeout. */
const STALL_MS = 500;

export const measuredSteps: readonly MeasuredStep[] = [
  {
    // etcd recommends 10 ms, and a disk with at least 50 syncs per second.
    ...{ step: "disk sync", noticeMs: 10, problemMs: 20, stallMs: STALL_MS },
    metric: "etcd_disk_wal_fsync_duration_seconds",
    command: "iostat -x 1 5",
  },
  {
    // etcd recommends 25 ms, and commits every 100 ms.
    ...{ step: "backend commit", noticeMs: 25, problemMs: 100, stallMs: 2 * STALL_MS },
    metric: "etcd_disk_backend_commit_duration_seconds",
    command: "iostat -x 1 5",
  },
  {
    // etcd logs "apply request took too long" above 100 ms.
    ...{ step: "apply", noticeMs: 20, problemMs: 100, stallMs: STALL_MS },
    metric: "etcd_server_apply_duration_seconds",
    command: "journalctl -u etcd | grep 'took too long' | tail",
  },
  {
    ...{ step: "processor", noticeMs: 20, problemMs: 100, stallMs: STALL_MS },
    metric: "etcd_ts_event_loop_delay_seconds",
    command: "top -b -n 1 | head -15",
  },
];

/** Finds members with a slow disk, slow requests or a busy processor. */
export const checkDurations = ({ members, intervalMs }: Examination): readonly Finding[] =>
  members.flatMap((member) =>
    measuredSteps.flatMap(({ step, metric, command, ...limits }): Finding[] => {
      const time = timing(member, metric);
      const severity = time && judge(time, limits);
      if (!time || !severity) return [];
      const effect = step === "disk sync" && isLeader(member) ? "; it is the leader, so each write waits for it" : "";
      const text = `${formatTiming(time, intervalMs)}${effect}`;
      const next = { next: command, nextOn: member.name };
      return [{ step, severity, member: member.name, text, source: `metrics page: ${metric}`, ...next }];
    }),
  );

/** Old durations are reported only if they were slow on average: the problem may be over. */
export function judge({ meanMs, slowestMs, isRecent }: Timing, limits: Limits): Finding["severity"] | undefined {
  const isSlow = meanMs >= limits.problemMs;
  if (isRecent)
    return isSlow || slowestMs >= limits.stallMs ? "problem" : meanMs >= limits.noticeMs ? "notice" : undefined;
  return isSlow ? "notice" : undefined;
}

/** `62 ms on average, slowest over 128 ms (24 times in 5 s)` */
export function formatTiming({ count, meanMs, slowestMs, isRecent }: Timing, intervalMs: number): string {
  const slowest = slowestMs > meanMs ? `, slowest over ${formatMs(slowestMs)}` : "";
  const when = isRecent ? `in ${formatMs(intervalMs)}` : "since the member started, none recently";
  return `${formatMs(meanMs)} on average${slowest} (${count} ${count === 1 ? "time" : "times"} ${when})`;
}
