// Finds the members of a cluster, and an endpoint for each of them.
import { hexId } from "@etcd-ts/cli";
import { endpointKey } from "@etcd-ts/client/net";
import { Cluster, Maintenance, type Member } from "@etcd-ts/client/wire";
import type { CallClient } from "../context.ts";
import { isRefused } from "../errors.ts";

/** A member, or an endpoint that belongs to no known member. */
export interface Target {
  readonly name: string;
  readonly member: Member | undefined;
  readonly endpoint: string | undefined;
}

/** Returns all members, followed by the client's endpoints that belong to no member. */
export async function findTargets(client: CallClient, timeoutMs: number): Promise<readonly Target[]> {
  const endpoints = client.endpoints.map((endpoint) => endpoint.trim());
  const answers = await Promise.all(
    endpoints.map((endpoint) =>
      client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint }).then(
        ({ header, isLearner }) => ({ id: header?.memberId, canList: !isLearner }),
        (error: unknown) => ({ id: undefined, canList: isRefused(error) }),
      ),
    ),
  );
  // A serializable read may be stale, but works without a leader. It also tells the ID if the status is refused.
  const lists = await Promise.all(
    endpoints.map((endpoint, i) =>
      answers[i]?.canList
        ? client
            .call(Cluster.methods.memberList, { linearizable: false }, { timeoutMs, endpoint })
            .catch(() => undefined)
        : undefined,
    ),
  );
  const ids = answers.map(({ id }, i) => id ?? lists[i]?.header?.memberId);
  const members = lists.find((list) => list?.members.length)?.members ?? [];
  const known = new Set(members.flatMap(({ clientUrls }) => clientUrls.map(endpointKey)));
  const targets = members.map((member): Target => {
    const given = endpoints[ids.indexOf(member.id)];
    return { name: member.name || hexId(member.id), member, endpoint: given ?? member.clientUrls[0] };
  });
  return [
    ...targets.toSorted((a, b) => a.name.localeCompare(b.name)),
    ...endpoints
      .filter((endpoint, i) => !members.some(({ id }) => id === ids[i]) && !known.has(endpointKey(endpoint)))
      .map((endpoint) => ({ name: endpoint, member: undefined, endpoint })),
  ];
}
