import type { CallTimes, Examination } from "../measurements.ts";
import { type Finding, formatMs } from "../finding.ts";

/** etcd logs reads that take longer. */
const SLOW_MS = 100;

/** Finds members that answer slowly, and reads that wait for the leader. */
export const checkReads = ({ members }: Examination): readonly Finding[] =>
  members.flatMap(({ name, calls, readError }): Finding[] => {
    const finding = { step: "reads", severity: "problem", member: name } as const;
    if (readError !== undefined) {
      const text = `a linearizable read fails: ${readError}`;
      return [{ ...finding, text, source: "a read of one key", next: "etcdctl endpoint health --cluster" }];
    }
    const statusMs = medianOf(calls.map((each) => each.statusMs));
    const readMs = medianOf(calls.map((each) => each.readMs));
    const source = `median of ${calls.length} calls from this machine`;
    if (statusMs >= SLOW_MS) {
      const text = `answers after ${formatMs(statusMs)}, even without contacting other members: it is busy, or the network to it is slow`;
      return [{ ...finding, text, source, next: "top -b -n 1 | head -15", nextOn: name }];
    }
    if (readMs - statusMs < SLOW_MS) return [];
    const text = `a linearizable read takes ${formatMs(readMs)}, of which ${formatMs(readMs - statusMs)} are spent waiting for the leader and a quorum`;
    return [{ ...finding, text, source, next: "etcdctl endpoint status --cluster -w table" }];
  });

/** Returns 0 if there are no values. */
const medianOf = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? 0;

export const medianReadMs = (calls: readonly CallTimes[]): number => medianOf(calls.map(({ readMs }) => readMs));
