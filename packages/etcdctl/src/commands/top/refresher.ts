// Collects and sorts the data of one refresh.
import { type Flags, type Io, type PrefixSum, prefixSums } from "@etcd-ts/cli";
import type { View } from "./layout.ts";
import type { Poller } from "./poller.ts";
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

export function viewOf({ report, leases, sample, seconds }: State, options: ViewOptions): View {
  const prefixes = sample && seconds !== undefined ? prefixRates(sample, seconds, options) : undefined;
  return { report: sorted(report, options.order), leases, prefixes, problem: sample?.problem };
}

const sorted = (report: Report, order: Order): Report =>
  order === "name"
    ? { ...report, methods: report.methods?.toSorted((a, b) => (a.method < b.method ? -1 : 1)) }
    : report;

/** How the tables are sorted: by writes or bytes, the largest first, or by name. */
export type Order = "writes" | "bytes" | "name";

interface ViewOptions {
  /** Includes the flags of `prefixFlags`. */
  readonly flags: Flags;
  readonly root: Uint8Array;
  readonly order: Order;
}

/** Returns writes and bytes per second by prefix. */
function prefixRates(
  { writes, share }: WriteSample,
  seconds: number,
  { flags, root, order }: ViewOptions,
): readonly PrefixSum[] {
  const sums = prefixSums(flags, 2, root);
  const isByBytes = order === "bytes";
  for (const { key, bytes } of writes.toSorted((a, b) => Buffer.compare(a.key, b.key))) {
    sums.add(key, ...(isByBytes ? [bytes, 1] : [1, bytes]));
  }
  const scale = 1 / (share * seconds);
  const rates = sums.finish().map(({ prefix, level, sums: [first = 0, second = 0] }) => {
    const [count, bytes] = isByBytes ? [second, first] : [first, second];
    return { prefix, level, sums: [count * scale, bytes * scale] };
  });
  // Byte order preserves the tree: a prefix sorts before the longer ones that start with it.
  return order === "name" ? rates.toSorted((a, b) => Buffer.compare(a.prefix, b.prefix)) : rates;
}
