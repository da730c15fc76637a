import { expect, test } from "vitest";
import { durations, sample } from "../../testing/samples.ts";
import { type MemberSamples, percentile, reportOf } from "./report.ts";

const member = (id: bigint, name: string, given: Partial<MemberSamples>): MemberSamples => {
  return { id, name, isLearner: false, samples: [], outage: undefined, ...given };
};

test("reportOf() computes rates from the last two samples, and sums them over the members", () => {
  const a = [
    sample(0, { received: new Map([["Put", 5]]) }),
    sample(1_000, { received: new Map([["Put", 10]]) }),
    sample(3_000, {
      received: new Map([
        ["Put", 30],
        ["Range", 2],
      ]),
      failed: new Map([["Put", 4]]),
    }),
  ];
  const b = [sample(1_000, { received: new Map([["Put", 7]]) }), sample(2_000, { received: new Map([["Put", 8]]) })];
  const { methods, members } = reportOf([member(1n, "a", { samples: a }), member(2n, "b", { samples: b })]);
  expect(methods).toEqual([
    { method: "Put", perSecond: 11, errorsPerSecond: 2 },
    { method: "Range", perSecond: 1, errorsPerSecond: 0 },
  ]);
  expect(members.map(({ requestsPerSecond }) => requestsPerSecond)).toEqual([11, 1]);
});

test("reportOf() reports no rates after one sample", () => {
  const { methods, members } = reportOf([member(1n, "a", { samples: [sample(0)] })]);
  expect(methods).toBeUndefined();
  expect(members[0]?.requestsPerSecond).toBeUndefined();
});

test("reportOf() computes recent latencies, or those since the member's start if there are no recent ones", () => {
  const samples = [
    sample(0, { fsync: durations(0, 0, 50), commit: durations(0, 100, 0) }),
    sample(1_000, { fsync: durations(0, 0, 50), commit: durations(0, 100, 0) }),
    sample(2_000, { fsync: durations(100, 0, 50), commit: durations(0, 100, 0) }),
  ];
  const [a] = reportOf([member(1n, "a", { samples })]).members;
  expect(a?.fsync).toEqual({ seconds: 0.00099, isRecent: true });
  expect(a?.commit).toEqual({ seconds: expect.closeTo(0.00991), isRecent: false });
  expect(a?.roundTrip).toBeUndefined();
});

test("reportOf() lists the latest term's leader, the lag behind the most advanced member, and each alarm once", () => {
  const errors = ["memberID:2 alarm:NOSPACE ", "etcdserver: no leader"];
  const a = [sample(0, {}, { leader: 1n, raftTerm: 2, raftIndex: 90, raftAppliedIndex: 88, errors })];
  const b = [sample(0, {}, { leader: 2n, raftTerm: 3, raftIndex: 100, raftAppliedIndex: 100, errors })];
  const report = reportOf([member(1n, "a", { samples: a }), member(2n, "b", { samples: b })]);
  expect(report).toMatchObject({ leader: "b", revision: 7, alarms: ["NOSPACE of b"] });
  expect(report.members.map(({ lag, isLeader }) => [lag, isLeader])).toEqual([
    [12, false],
    [0, true],
  ]);
});

test("reportOf() omits the old values of a member that no longer answers", () => {
  const outage = { problem: "connection refused", forMs: 5_000 };
  const samples = [sample(0), sample(1_000, { received: new Map([["Put", 10]]) })];
  expect(reportOf([member(1n, "a", { samples, outage })])).toEqual({
    leader: undefined,
    revision: 0,
    alarms: [],
    members: [{ id: "1", name: "a", isLeader: false, isLearner: false, outage }],
    methods: undefined,
  });
});

test("percentile() returns the highest finite bucket bound for a percentile in the +Inf bucket", () => {
  const { buckets } = durations(1, 0, 0);
  expect(
    percentile(
      { count: 3, seconds: 0, buckets: [...buckets.slice(0, 3), { bound: Number.POSITIVE_INFINITY, count: 3 }] },
      0.99,
    ),
  ).toBe(0.1);
});
