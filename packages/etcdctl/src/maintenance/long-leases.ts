// Looks for leases that the handovers of a regular job would keep alive for ever.
import { mapBounded } from "@etcd-ts/cli";
import { Lease, type LeaseTimeToLiveResponse } from "@etcd-ts/client/wire";
import type { Connected } from "../context.ts";
import { CALLS_AT_ONCE_MAX } from "../limits.ts";

/** Above the TTL of usual locks and sessions, and below the interval of any job that defragments. */
const SHORT_TTL_SECONDS_MAX = 300;
/** Each lease takes a call, so reading all of a large registry would delay the leader's turn, even during an outage. */
const LEASES_READ_MAX = 2_000;

/** Returns a long lease among those that expire last, if there is one. @param endpoint that of the leader */
export async function findLongLease(
  { client, timeoutMs }: Connected,
  endpoint: string,
): Promise<LeaseTimeToLiveResponse | undefined> {
  const options = { timeoutMs, endpoint };
  const { leases } = await client.call(Lease.methods.leaseLeases, {}, options);

  let long: LeaseTimeToLiveResponse | undefined;
  // etcd's leader lists the leases in the order in which they expire, so a long one is at the end unless it is nearly over.
  await mapBounded(leases.slice(-LEASES_READ_MAX).reverse(), CALLS_AT_ONCE_MAX, async ({ id }) => {
    if (long) return;
    const lease = await client.call(Lease.methods.leaseTimeToLive, { id }, options);
    if (lease.grantedTtl > SHORT_TTL_SECONDS_MAX) long ??= lease;
  });
  return long;
}
