// Finds the members of a cluster, and an endpoint for each of them.
import { hexId } from "@etcd-ts/cli";
import { endpointKey } from "@etcd-ts/client/net";
import { Cluster, Maintenance, type Member } from "@etcd-ts/client/wire";
import type { CallClient } from "../context.ts";
import { errorText, isRefused, isTransient } from "../errors.ts";
import { findTwins } from "./identity.ts";
import { directUrls, isSharedUrl } from "./member-urls.ts";

/** A member, or an endpoint that belongs to no known member. */
export interface Target {
  readonly name: string;
  readonly member: Member | undefined;
  readonly endpoint: string | undefined;
  /** The cluster whose members are listed; undefined if no member lists them. */
  readonly clusterId: bigint | undefined;
  /** The cluster to which the endpoint says that it belongs, if it has been asked. */
  readonly ownClusterId: bigint | undefined;
  /** The error, if the endpoint has been asked and has not answered. */
  readonly silence: string | undefined;
  /** Set if the endpoint has the IDs of another one, but is not that member. Continues a sentence that starts with it. */
  readonly twin?: string | undefined;
}

/**
 * Returns all members, followed by the client's endpoints that belong to no member. If the endpoints belong to several
 * clusters, the members are those of the cluster with the most endpoints, or else of the largest.
 */
export async function findTargets(client: CallClient, timeoutMs: number): Promise<readonly Target[]> {
  const ask = async (endpoint: string) => {
    const options = { timeoutMs, endpoint };
    const { header, canList, silence } = await client.call(Maintenance.methods.status, {}, options).then(
      ({ header, isLearner }) => ({ header, canList: !isLearner, silence: undefined }),
      (error: unknown) => ({
        header: undefined,
        canList: isRefused(error),
        silence: isTransient(error) ? errorText(error) : undefined,
      }),
    );
    // A serializable read may be stale, but works without a leader. It also tells the ID if the status is refused.
    const list = canList
      ? await client.call(Cluster.methods.memberList, { linearizable: false }, options).catch(() => undefined)
      : undefined;
    const isBalanced = Boolean(header && list?.header && header.memberId !== list.header.memberId);
    return { endpoint, header: header ?? list?.header, members: list?.members ?? [], silence, isBalanced };
  };
  const all = await Promise.all(client.endpoints.map((endpoint) => ask(endpoint.trim())));
  const twins = await findTwins(client, all, timeoutMs);
  const answers = all.filter(({ endpoint }) => !twins.has(endpoint));
  const votes = (id: bigint | undefined): number => answers.filter(({ header }) => header?.clusterId === id).length;
  const [chosen] = answers
    .filter(({ members }) => members.length > 0)
    .sort((a, b) => votes(b.header?.clusterId) - votes(a.header?.clusterId) || b.members.length - a.members.length);
  const clusterId = chosen?.header?.clusterId;
  const members = chosen?.members ?? [];
  type Answer = (typeof answers)[number];
  const mayWander = ({ endpoint, isBalanced }: Answer): boolean => isBalanced || isSharedUrl(endpoint, members);
  const steadyFirst = answers.toSorted((a, b) => Number(mayWander(a)) - Number(mayWander(b)));
  const answerOf = (member: Member) =>
    steadyFirst.find(({ header }) => header?.memberId === member.id && header.clusterId === clusterId) ??
    answers.find(({ endpoint, header }) => {
      const isOther = members.some(({ id }) => id === header?.memberId) && header?.clusterId === clusterId;
      return !isOther && directUrls(member, members).map(endpointKey).includes(endpointKey(endpoint));
    });
  /** Chooses among several addresses, of which this machine may reach only one. A balancer is the last resort. */
  const reachedUrl = async (member: Member): Promise<string | undefined> => {
    const answer = answerOf(member);
    if (answer?.header && !mayWander(answer)) return answer.endpoint;

    const given = answer?.header && answer.endpoint;
    const direct = directUrls(member, members);
    if (member.clientUrls.length < 2 && given === undefined) return direct[0];
    const confirm = async (url: string) => ((await ask(url)).header?.memberId === member.id ? url : Promise.reject());
    const shared = member.clientUrls.filter((url) => !direct.includes(url));
    const lastResort = given ?? Promise.any(shared.map(confirm)).catch(() => direct[0]);
    return Promise.any(direct.map(confirm)).catch(() => lastResort);
  };
  const urls = await Promise.all(members.map(reachedUrl));
  const target = (name: string, member: Member | undefined, answer: Answer | undefined): Target => ({
    name,
    member,
    endpoint: member ? urls[members.indexOf(member)] : answer?.endpoint,
    clusterId,
    ownClusterId: answer?.header?.clusterId,
    silence: answer?.silence,
  });
  const known = new Set(members.flatMap(({ clientUrls }) => clientUrls.map(endpointKey)));
  const isMember = ({ endpoint, header }: Answer): boolean =>
    known.has(endpointKey(endpoint)) ||
    (header?.clusterId === clusterId && members.some(({ id }) => id === header?.memberId));
  return [
    ...members
      .map((member) => target(member.name || hexId(member.id), member, answerOf(member)))
      .sort((a, b) => a.name.localeCompare(b.name)),
    ...answers.filter((answer) => !isMember(answer)).map((answer) => target(answer.endpoint, undefined, answer)),
    ...all.flatMap((answer) => {
      const twin = twins.get(answer.endpoint);
      return twin === undefined ? [] : { ...target(answer.endpoint, undefined, answer), twin };
    }),
  ];
}
