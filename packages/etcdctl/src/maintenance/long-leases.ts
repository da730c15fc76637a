// Looks for leases that the handovers of a regular job would keep alive for ever.
import { hexId } from "@etcd-ts/cli";
import { Lease } from "@etcd-ts/client/wire";
import type { Connected } from "../context.ts";
import { errorText } from "../errors.ts";

/** Well above the hour of Kubernetes' events, and below the interval of a job that runs a few times a day. */
const LONG_TTL_SECONDS = 4 * 3_600;
const LEASES_READ = 100;

/** Returns why the leader at `endpoint` should not hand over unasked; undefined if no lease speaks against it. */
export async function reasonToKeepLeader(
  { client, timeoutMs }: Connected,
  endpoint: string,
): Promise<string | undefined> {
  const options = { timeoutMs, endpoint };
  try {
    const { leases } = await client.call(Lease.methods.leaseLeases, {}, options);
    // etcd's leader lists them in the order in which they expire.
    const latest = await Promise.all(
      leases.slice(-LEASES_READ).map(({ id }) => client.call(Lease.methods.leaseTimeToLive, { id }, options)),
    );
    const long = latest.findLast(({ grantedTtl }) => grantedTtl > LONG_TTL_SECONDS);
    return long && `a new leader may restart the TTL of lease ${hexId(long.id)} (${long.grantedTtl} s)`;
  } catch (error) {
    return `a new leader may restart the TTL of long leases, and the leases cannot be read (${errorText(error)})`;
  }
}
