// Sums sampled writes by prefix.
import { type Flags, type PrefixSum, prefixSums } from "@etcd-ts/cli";
import type { WriteSample } from "./writes.ts";

/** How the tables are sorted: by writes or bytes, the largest first, or by name. */
export type Order = "writes" | "bytes" | "name";

export interface PrefixRatesOptions {
  /** With the flags of `prefixFlags`. */
  readonly flags: Flags;
  readonly root: Uint8Array;
  /** Time in which the sample was taken. */
  readonly seconds: number;
  readonly order: Order;
}

/** Returns writes and bytes per second by prefix. */
export function prefixRates(
  { writes, share }: WriteSample,
  { flags, root, seconds, order }: PrefixRatesOptions,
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
