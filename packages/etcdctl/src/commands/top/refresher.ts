// Collects and sorts the data of one refresh.
import type { Io } from "@etcd-ts/cli";
import type { View } from "./layout.ts";
import type { Poller } from "./poller.ts";
import { type Order, type PrefixRatesOptions, prefixRates } from "./prefixes.ts";
import { type Report, reportOf } from "./report.ts";
import type { WriteSample, WriteSampler } from "./writes.ts";

/** The result of a refresh. */
export interface State {
  readonly report: Report;
  readonly leases: number | undefined;
  /** Undefined without a watch. */
  readonly sample: WriteSample | undefined;
  /** Time since the previous refresh; undefined for the first. */
  readonly seconds: number | undefined;
}

/** Returns a function that polls the members and takes a sample of the writes. */
export function refresher(io: Io, poller: Poller, sampler: WriteSampler | undefined): () => Promise<State> {
  let lastMs: number | undefined;
  return async () => {
    const report = reportOf(await poller.poll());
    const nowMs = io.now();
    const seconds = lastMs === undefined ? undefined : (nowMs - lastMs) / 1000;
    lastMs = nowMs;
    return { report, leases: poller.leases, sample: sampler?.take(report.revision), seconds };
  };
}

export function viewOf({ report, leases, sample, seconds }: State, options: Omit<PrefixRatesOptions, "seconds">): View {
  const prefixes = sample && seconds !== undefined ? prefixRates(sample, { ...options, seconds }) : undefined;
  return { report: sorted(report, options.order), leases, prefixes, problem: sample?.problem };
}

const sorted = (report: Report, order: Order): Report =>
  order === "name"
    ? { ...report, methods: report.methods?.toSorted((a, b) => (a.method < b.method ? -1 : 1)) }
    : report;
