// Checks for slow disks, requests and reads.
import { type Finding, formatMs } from "../finding.ts";
import { type CallTimes, type Examination, isLeader, type Timing, timing } from "../measurements.ts";
import { type ServiceCommands, serviceCommands } from "../service-commands.ts";

interface Limits {
  /** Thresholds for the average duration: for a notice, and for a problem. */
  readonly noticeMs: number;
  readonly problemMs: number;
  /** Threshold for a single duration. Such a stall is a problem: other members may mistake it for a failure. */
  readonly stallMs: number;
}

/** A step of a request whose duration a member measures itself. */
interface MeasuredStep extends Limits {
  readonly step: "disk sync" | "backend commit" | "apply" | "processor";
  readonly metric: string;
  /** Gauge of the time for which the step has been running. Only etcd-ts has it. */
  readonly running?: string;
  readonly command: (service: ServiceCommands) => string;
}

/** Half of the default election timeout. */
const STALL_MS = 500;

export const measuredSteps: readonly MeasuredStep[] = [
  {
    // etcd recommends 10 ms, and a disk with at least 50 syncs per second.
    ...{ step: "disk sync", noticeMs: 10, problemMs: 20, stallMs: STALL_MS },
    metric: "etcd_disk_wal_fsync_duration_seconds",
    running: "etcd_ts_wal_fsync_running_seconds",
    command: () => "iostat -x 1 5",
  },
  {
    // etcd recommends 25 ms, and commits every 100 ms.
    ...{ step: "backend commit", noticeMs: 25, problemMs: 100, stallMs: 2 * STALL_MS },
    metric: "etcd_disk_backend_commit_duration_seconds",
    running: "etcd_ts_backend_commit_running_seconds",
    command: () => "iostat -x 1 5",
  },
  {
    // etcd logs "apply request took too long" above 100 ms.
    ...{ step: "apply", noticeMs: 20, problemMs: 100, stallMs: STALL_MS },
    metric: "etcd_server_apply_duration_seconds",
    command: ({ wholeLog }) => `${wholeLog} | grep 'took too long' | tail`,
  },
  {
    ...{ step: "processor", noticeMs: 20, problemMs: 100, stallMs: STALL_MS },
    metric: "etcd_ts_event_loop_delay_seconds",
    command: () => "top -b -n 1 | head -15",
  },
];

/** Finds members with a slow disk, slow requests or a busy processor. */
export const checkDurations = (examination: Examination): readonly Finding[] =>
  examination.members.flatMap((member) =>
    measuredSteps.flatMap(({ step, metric, running, command, ...limits }): Finding[] => {
      const next = { next: command(serviceCommands(examination)), nextOn: member.name };
      const runningMs = 1000 * ((running && member.metrics?.last.value(running)) || 0);
      if (runningMs >= limits.stallMs) {
        const text = `one has been running for ${formatMs(runningMs)} and has not ended, so the disk may hang`;
        return [{ step, severity: "problem", member: member.name, text, source: `metrics page: ${running}`, ...next }];
      }
      const time = timing(member, metric);
      const severity = time && severityOf(time, limits);
      if (!time || !severity) return [];
      const effect = step === "disk sync" && isLeader(member) ? "; it is the leader, so each write waits for it" : "";
      const text = `${formatTiming(time, examination.intervalMs)}${effect}`;
      return [{ step, severity, member: member.name, text, source: `metrics page: ${metric}`, ...next }];
    }),
  );

/** Durations from before the first sample are reported only if their average is slow: the problem may be over. */
export function severityOf({ meanMs, slowestMs, isRecent }: Timing, limits: Limits): Finding["severity"] | undefined {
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

/** etcd logs reads that take longer than this. */
export const SLOW_READ_MS = 100;

/** Finds members that answer slowly, and reads that wait for the leader. */
export function checkReads({ members }: Examination): readonly Finding[] {
  // Distance delays every call, and also the handshake. A busy member delays only the calls.
  const distanceMs = Math.min(
    ...members.flatMap(({ calls, handshakeMs }) => [...calls.map((each) => each.statusMs), handshakeMs ?? []].flat()),
  );
  const findings = slowReads(members, distanceMs);
  const isFar = members.some(({ calls }) => {
    const statusMs = medianOf(calls.map((each) => each.statusMs));
    return statusMs >= SLOW_READ_MS && statusMs - distanceMs < SLOW_READ_MS;
  });
  if (!isFar) return findings;

  const text = `no member answers in less than ${formatMs(distanceMs)}, so this machine is probably far from the cluster`;
  const source = "the fastest TCP handshake from this machine";
  return [...findings, { step: "reads", severity: "notice", text, source, next: "etcdctl endpoint health --cluster" }];
}

const slowReads = (members: Examination["members"], distanceMs: number): readonly Finding[] =>
  members.flatMap(({ name, calls, readError }): Finding[] => {
    const finding = { step: "reads", severity: "problem", member: name } as const;
    if (readError !== undefined) {
      const text = `a linearizable read fails: ${readError}`;
      return [{ ...finding, text, source: "a read of one key", next: "etcdctl endpoint health --cluster" }];
    }
    const statusMs = medianOf(calls.map((each) => each.statusMs));
    const readMs = medianOf(calls.map((each) => each.readMs));
    const source = `median of ${calls.length} calls from this machine`;
    if (statusMs - distanceMs >= SLOW_READ_MS) {
      const text = `answers after ${formatMs(statusMs)}, even without contacting other members: it is busy, or the network to it is slow`;
      return [{ ...finding, text, source, next: "top -b -n 1 | head -15", nextOn: name }];
    }
    if (readMs - statusMs < SLOW_READ_MS) return [];
    const text = `a linearizable read takes ${formatMs(readMs)}, of which ${formatMs(readMs - statusMs)} are spent waiting for the leader and a quorum`;
    return [{ ...finding, text, source, next: "etcdctl endpoint status --cluster -w table" }];
  });

/** Returns 0 if there are no values. */
const medianOf = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? 0;

export const medianReadMs = (calls: readonly CallTimes[]): number => medianOf(calls.map(({ readMs }) => readMs));

/** Returns how long a member's reads wait for other members. */
export const quorumWaitMs = (calls: readonly CallTimes[]): number =>
  medianOf(calls.map(({ readMs, statusMs }) => readMs - statusMs));
