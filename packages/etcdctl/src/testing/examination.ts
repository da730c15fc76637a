// A healthy cluster for tests of the checks of `etcdctl doctor`. Each test changes some values.
import { StatusResponse } from "@etcd-ts/client/wire";
import type { Examination, MemberMeasurements } from "../commands/doctor/measurements.ts";
import { Metrics } from "../members/metrics.ts";

type Status = Partial<StatusResponse>;

export interface MemberChanges extends Partial<Omit<MemberMeasurements, "status" | "metrics">> {
  /** `status` applies to both samples, `lastStatus` only to the last one. */
  readonly status?: Status | undefined;
  readonly lastStatus?: Status;
  /** Lines of the metrics page in each sample. */
  readonly metrics?: readonly [readonly string[], readonly string[]];
}

/** A cluster of `a`, `b` and `c` with the IDs 1, 2 and 3. `a` is the leader. */
export function examined(
  changes: Readonly<Record<string, MemberChanges>> = {},
  rest: Partial<Omit<Examination, "members">> = {},
): Examination {
  const names = [...new Set(["a", "b", "c", ...Object.keys(changes)])];
  const members = names.map((name, i): MemberMeasurements => {
    const { status = {}, lastStatus = {}, metrics = [[], []], ...others } = changes[name] ?? {};
    const first = StatusResponse.create({
      ...{ version: "3.5.16", leader: 1n, raftIndex: 9, raftAppliedIndex: 9, raftTerm: 2 },
      ...{ dbSize: 20_480, dbSizeInUse: 16_384, ...status },
    });
    const [firstPage, lastPage] = metrics.map((lines) => new Metrics(lines.join("\n"))) as [Metrics, Metrics];
    return {
      name,
      id: BigInt(i + 1),
      isLearner: false,
      endpoint: `http://${name}:2379`,
      peerUrls: [`http://${name}:2380`],
      status: others.outage ? undefined : { first, last: { ...first, ...lastStatus } },
      outage: undefined,
      metrics: { first: firstPage, last: lastPage },
      calls: [{ statusMs: 1, readMs: 2 }],
      readError: undefined,
      clock: { fromMs: -500, toMs: 500 },
      ...others,
    };
  });
  return {
    members,
    intervalMs: 5_000,
    nowMs: Date.parse("2026-01-02T03:04:05Z"),
    certificates: [],
    differences: [],
    unchecked: [],
    ...rest,
  };
}

/** Lines of a histogram with these durations. */
export function histogram(name: string, seconds: readonly number[], labels = ""): readonly string[] {
  const bounds = [0.001, 0.008, 0.064, 0.512, 4.096, Number.POSITIVE_INFINITY];
  const separator = labels === "" ? "" : ",";
  return [
    ...bounds.map((bound) => {
      const le = bound === Number.POSITIVE_INFINITY ? "+Inf" : bound;
      return `${name}_bucket{${labels}${separator}le="${le}"} ${seconds.filter((each) => each <= bound).length}`;
    }),
    `${name}_sum{${labels}} ${seconds.reduce((sum, each) => sum + each, 0)}`,
    `${name}_count{${labels}} ${seconds.length}`,
  ];
}
