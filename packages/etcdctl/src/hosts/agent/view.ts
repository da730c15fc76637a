// The state of a cluster as far as it answers. Unlike a survey, it needs no quorum, and does not wait for a member that is down.
import { setTimeout as delay } from "node:timers/promises";
import { hexId } from "@etcd-ts/cli";
import { Cluster, Maintenance, type Member } from "@etcd-ts/client/wire";
import { alarmsIn } from "../../cluster/alarms.ts";
import { MemberMetrics } from "../../cluster/member-metrics.ts";
import { limitOf, QUOTA_METRIC } from "../../cluster/quota.ts";
import type { CommandContext, Connected } from "../../context.ts";
import { connectionErrorIn, errorText, isRefused } from "../../errors.ts";
import { peerLinks } from "../../maintenance/links.ts";
import { type Answering, isProxy, PROXY_PROBLEM } from "../../maintenance/survey.ts";

const NEXT_LOOK_MS = 200;

export interface ViewRequest {
  /** Asked in addition to the endpoints. */
  readonly more?: readonly string[] | undefined;
  /** The ID of a member that has no say in which cluster is meant, unless no other answers. */
  readonly apart?: string | undefined;
  /** Also reads the links and the quotas, which takes up to four seconds. */
  readonly withMetrics?: boolean | undefined;
}

export interface MemberStatus {
  readonly endpoint: string;
  readonly version: string;
  /** Undefined if it has none. */
  readonly leader: string | undefined;
  readonly revision: number;
  readonly dbSize: number;
  /** It has applied, within the command timeout, what was committed when the members first answered. */
  readonly isCaughtUp: boolean;
  readonly quota?: number | undefined;
  /** The IDs of the members to which it is connected. Undefined if its metrics do not tell. */
  readonly peers?: readonly string[] | undefined;
}

/** IDs are in hexadecimal. */
export interface MemberRecord extends Pick<Member, "name" | "isLearner" | "peerUrls" | "clientUrls"> {
  readonly id: string;
}

export interface MemberView extends MemberRecord {
  readonly status?: MemberStatus | undefined;
  /** Why it has no status. */
  readonly silence?: string | undefined;
}

export interface View {
  /** Empty if no voter answers. */
  readonly members: readonly MemberView[];
  readonly clusterId: string;
  readonly leader: string | undefined;
  readonly alarms: readonly { readonly memberId: string; readonly alarm: string }[];
  /** Members of other clusters that answer. `isInUse`: it has a leader, and further voters. */
  readonly strangers: readonly { readonly endpoint: string; readonly id: string; readonly isInUse: boolean }[];
  /** Why each of the other endpoints has not answered. */
  readonly failures: readonly string[];
  /** Some endpoint has at least refused the user. */
  readonly isReachable: boolean;
}

type Told = Pick<Answering, "endpoint" | "status">;

export const recordOf = ({ id, name, isLearner, peerUrls, clientUrls }: Member): MemberRecord => ({
  id: hexId(id),
  name,
  isLearner,
  peerUrls,
  clientUrls,
});

const idOf = ({ status }: Told): string => hexId(status.header?.memberId ?? 0n);
const clusterOf = ({ status }: Told): string => hexId(status.header?.clusterId ?? 0n);
const isLeader = ({ status }: Told): boolean => status.leader === status.header?.memberId;

/** Logs in only if a member demands it, because a login needs a leader. */
class Asker implements AsyncDisposable {
  readonly failures = new Map<string, string>();
  isRefused = false;
  readonly #context: CommandContext;
  readonly #endpoints: readonly string[];
  readonly #probes = new Map<string, Promise<Connected>>();
  #login: Promise<Connected> | undefined;

  constructor(context: CommandContext, endpoints: readonly string[]) {
    this.#context = context;
    this.#endpoints = endpoints;
  }

  probe(endpoint: string): Promise<Connected> {
    const options = {
      endpoints: [endpoint],
      cluster: "any",
      isProbe: true,
      isAnonymous: true,
      isOptional: true,
    } as const;
    const probe = this.#probes.get(endpoint) ?? this.#context.connect(options);
    this.#probes.set(endpoint, probe);
    return probe;
  }

  async #call<T>(endpoint: string, call: (connected: Connected) => Promise<T>): Promise<T> {
    try {
      return await call(await this.probe(endpoint));
    } catch (error) {
      if (!isRefused(error)) throw error;
      this.isRefused = true;
      const endpoints = [...new Set([...this.#endpoints, endpoint])];
      this.#login ??= this.#context.connect({ endpoints, cluster: "any", isProbe: true });
      return call(await this.#login);
    }
  }

  async statuses(endpoints: readonly string[]): Promise<Told[]> {
    const asked = [...new Set(endpoints)].map((endpoint) =>
      this.#call(endpoint, ({ client, timeoutMs }) =>
        client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint }),
      ).then(
        (status): Told[] => [{ endpoint, status }],
        (error: unknown) => {
          this.failures.set(endpoint, connectionErrorIn(error)?.message ?? errorText(error));
          return [];
        },
      ),
    );
    return (await Promise.all(asked)).flat();
  }

  async members({ endpoint }: Told): Promise<readonly Member[]> {
    const { members } = await this.#call(endpoint, ({ client, timeoutMs }) =>
      client.call(Cluster.methods.memberList, { linearizable: false }, { timeoutMs, endpoint }),
    );
    if (members.some(isProxy)) throw new Error(PROXY_PROBLEM);
    return members;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const opening of [...this.#probes.values(), this.#login])
      await (await opening?.catch(() => undefined))?.[Symbol.asyncDispose]();
  }
}

/** Returns the voter that knows best, in the cluster that most answers come from. */
function witnessAmong(told: readonly Told[], apart: string | undefined): Told | undefined {
  const others = told.filter((each) => idOf(each) !== apart);
  const counted = others.length > 0 ? others : told;
  const sizeOf = (one: Told): number =>
    new Set(counted.filter((each) => clusterOf(each) === clusterOf(one)).map(idOf)).size;
  return counted
    .filter(({ status }) => !status.isLearner)
    .sort(
      (a, b) =>
        sizeOf(b) - sizeOf(a) || Number(isLeader(b)) - Number(isLeader(a)) || b.status.raftTerm - a.status.raftTerm,
    )[0];
}

async function metricsOf(asker: Asker, at: Answering, members: readonly Member[]): Promise<Partial<MemberStatus>> {
  const metrics = await MemberMetrics.open(await asker.probe(at.endpoint), []);
  const remotes = members.filter(({ id }) => id !== at.member.id).map(({ id }) => hexId(id));
  const links = await peerLinks(metrics, at, remotes);
  const page = links?.page ?? (await metrics.read(at));
  return { peers: links?.connected, quota: limitOf(at.status, page?.value(QUOTA_METRIC)) };
}

export async function view({ more = [], apart, withMetrics }: ViewRequest, context: CommandContext): Promise<View> {
  const endpoints = [...(await context.endpoints()).map((each) => each.trim()), ...more];
  await using asker = new Asker(context, endpoints);
  const told = await asker.statuses(endpoints);
  const witness = witnessAmong(told, apart);
  const clusterId = witness ? clusterOf(witness) : "";
  const members = witness ? await asker.members(witness) : [];

  const answerOf = ({ id, clientUrls }: Member): Told | undefined => {
    const own = told.filter((each) => clusterOf(each) === clusterId && idOf(each) === hexId(id));
    return own.find(({ endpoint }) => clientUrls.includes(endpoint)) ?? own[0];
  };
  const unasked = members.filter((member) => !answerOf(member)).flatMap(({ clientUrls }) => clientUrls);
  told.push(...(await asker.statuses(unasked.filter((url) => !endpoints.includes(url)))));
  const answers = members.flatMap((member) => answerOf(member) ?? []);
  const committed = Math.max(...answers.map(({ status }) => status.raftIndex));

  // Under load, a member with a slow disk or a long link is always behind the others, and serves all the same.
  const deadlineMs = performance.now() + context.flags.milliseconds("command-timeout");
  const catchesUp = async ({ endpoint, status }: Told): Promise<boolean> => {
    if (status.raftAppliedIndex >= committed) return true;
    if (status.leader === 0n || performance.now() > deadlineMs) return false;
    await delay(NEXT_LOOK_MS);
    const [next] = await asker.statuses([endpoint]);
    return next !== undefined && catchesUp(next);
  };

  const describe = async (member: Member): Promise<MemberView> => {
    const answer = answerOf(member);
    if (!answer) {
      const [url] = member.clientUrls;
      const cause = asker.failures.get(url ?? "") ?? "another member answers there";
      return {
        ...recordOf(member),
        silence: url === undefined ? "has never started" : `does not answer at ${url}: ${cause}`,
      };
    }

    const { endpoint, status } = answer;
    const facts = {
      endpoint,
      version: status.version,
      leader: status.leader === 0n ? undefined : hexId(status.leader),
      revision: status.header?.revision ?? 0,
      dbSize: status.dbSize,
      isCaughtUp: await catchesUp(answer),
    };
    const at = { member, endpoint, status, isLeader: isLeader(answer) };
    return { ...recordOf(member), status: { ...facts, ...(withMetrics && (await metricsOf(asker, at, members))) } };
  };

  const strangerOf = async (each: Told): Promise<View["strangers"][number]> => {
    const isInUse = each.status.leader !== 0n && (await asker.members(each).catch(() => [])).length > 1;
    return { endpoint: each.endpoint, id: idOf(each), isInUse };
  };
  const leader = answers.filter(isLeader).sort((a, b) => b.status.raftTerm - a.status.raftTerm)[0];
  return {
    members: await Promise.all(members.map(describe)),
    clusterId,
    leader: leader && idOf(leader),
    alarms: alarmsIn(answers.map(({ status }) => status)).map(({ memberId, alarm }) => ({
      memberId: hexId(memberId),
      alarm,
    })),
    strangers: await Promise.all(told.filter((each) => witness && clusterOf(each) !== clusterId).map(strangerOf)),
    failures: [...asker.failures].map(([endpoint, cause]) => `${endpoint}: ${cause}`),
    isReachable: told.length > 0 || asker.isRefused,
  };
}
