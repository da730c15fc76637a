// Chooses the member for a heavy call, such as a snapshot: a healthy follower if the endpoints include one.
import { hexId } from "@etcd-ts/cli";
import type { CallOptions } from "@etcd-ts/client";
import { KV, Maintenance, type ResponseHeader } from "@etcd-ts/client/wire";
import { linkedAbort } from "@etcd-ts/client/internal";
import type { CallClient, Connected } from "../context.ts";

/** Returns the cluster's current revision, confirmed by the leader. */
export async function readHeader(client: CallClient, options: CallOptions): Promise<ResponseHeader> {
  const request = { key: Uint8Array.of(0), keysOnly: true };
  return (await client.call(KV.methods.range, request, { ...options, requireLeader: true })).header!;
}

/** Returns the endpoint of a member that has applied everything committed so far, and its revision. */
export async function chooseMember(
  { client, timeoutMs }: Connected,
  clusterId: string | undefined,
  outer: AbortSignal,
) {
  const chosen = linkedAbort(outer);
  const { signal } = chosen;
  const probes = client.endpoints.map(async (endpoint) => {
    const options = { endpoint, timeoutMs, signal, timesOutOnSilence: true, waitsBehindOthers: true };
    const { leader, header, isLearner, errors } = await client.call(Maintenance.methods.status, {}, options);
    if (clusterId !== undefined && hexId(header!.clusterId) !== clusterId)
      throw new Error(`${endpoint} belongs to another cluster`);
    if (isLearner) throw new Error(`${endpoint} is a learner`);
    if (errors.some((text) => text.includes("CORRUPT") && text.includes(`:${header!.memberId} `))) {
      throw new Error(`${endpoint} has the alarm CORRUPT`);
    }
    return { endpoint, isLeader: leader === header!.memberId, revision: (await readHeader(client, options)).revision };
  });
  try {
    const followers = probes.map(async (probe) => ((await probe).isLeader ? Promise.reject() : probe));
    return await Promise.any(followers).catch(() => Promise.any(probes));
  } catch (error) {
    throw (error as AggregateError).errors[0];
  } finally {
    chosen.abort();
  }
}
