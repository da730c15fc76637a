// Samples of members for tests of `top`.
import { StatusResponse } from "@etcd-ts/client/wire";
import type { MemberMetrics, Sample } from "../commands/top/sample.ts";
import type { Durations } from "../members/metrics.ts";
import { header } from "./harness.ts";

/** Returns a histogram with `small` durations below 1 ms, `medium` from 1 to 10 ms and `large` from 10 to 100 ms. */
export const durations = (small: number, medium: number, large: number): Durations => {
  const count = small + medium + large;
  const buckets = [
    { bound: 0.001, count: small },
    { bound: 0.01, count: small + medium },
    { bound: 0.1, count },
    { bound: Number.POSITIVE_INFINITY, count },
  ];
  return { count, seconds: 0, buckets };
};

export const metrics = (given: Partial<MemberMetrics> = {}): MemberMetrics => ({
  mayMissCalls: false,
  startedAt: 1,
  received: new Map(),
  failed: new Map(),
  fsync: undefined,
  commit: undefined,
  roundTrip: undefined,
  quotaBytes: undefined,
  watchers: undefined,
  ...given,
});

export const sample = (
  atMs: number,
  given: Partial<MemberMetrics> = {},
  status: Partial<StatusResponse> = {},
  readMs = 1.23,
): Sample => ({
  atMs,
  readMs,
  metrics: metrics(given),
  status: StatusResponse.create({ header: header(7), leader: 1n, raftTerm: 2, ...status }),
});
