// The state of a cluster as far as it answers. Unlike a survey, it needs no quorum, and does not examine a member that is down.
import { setTimeout as delay } from "node:timers/promises";
import { hexId } from "@etcd-ts/cli";
import type { MethodOf } from "@etcd-ts/client";
import { Cluster, KV, Maintenance, type Member, type StatusResponse } from "@etcd-ts/client/wire";
import { alarmsIn } from "../members/alarms.ts";
import { MemberMetrics } from "../members/member-metrics.ts";
import { limitOf, QUOTA_METRIC } from "../members/quota.ts";
import type { CommandContext, Connected } from "../context.ts";
import { connectionErrorIn, errorText, isRefused, kindOf } from "../errors.ts";
import { peerLinks } from "../maintenance/links.ts";
import { type Answering, isProxy, locate, PROXY_PROBLEM, searchOf } from "../maintenance/survey.ts";

const NEXT_LOOK_MS = 200;
export const ANY_READ = { key: Uint8Array.of(0), countOnly: true };

export interface ViewRequest {
  /** Asked in addition to the endpoints. */
  readonly more?: readonly string[] | undefined;
  /** The ID of a member to ignore when choosing the cluster, unless no other answers. */
  readonly apart?: string | undefined;
  /** Also reads the links and the quotas, which takes up to four seconds. */
  readonly withMetrics?: boolean | undefined;
  /** The ID of a member whose links count as missing, without the wait for a heartbeat on them. */
  readonly withoutLinksOf?: string | undefined;
}

export interface MemberStatus {
  readonly endpoint: string;
  readonly version: string;
  /** Undefined if it has none. */
  readonly leader: string | undefined;
  readonly revision: number;
  readonly raftTerm: number;
  readonly raftIndex: number;
  readonly dbSize: number;
  /** It has applied, within the command timeout, what was committed when the members first answered. */
  readonly isCaughtUp: boolean;
  /** A voter has answered a linearizable read. A learner refuses those, and serves if it has a leader and is caught up. */
  readonly isServing: boolean;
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
  /** Why it has not reported its status. */
  readonly silence?: string | undefined;
}

export interface View {
  /** Empty if no voter answers. */
  readonly members: readonly MemberView[];
  readonly clusterId: string;
  readonly leader: string | undefined;
  readonly alarms: readonly { readonly memberId: string; readonly alarm: string }[];
  /** Members of other clusters that answer. `isInUse`: it has a leader, and further voters. */
  readonly foreignMembers: readonly { readonly endpoint: string; readonly id: string; readonly isInUse: boolean }[];
  /** Why each of the other endpoints has not answered. */
  readonly failures: readonly string[];
  /** The endpoints that answer nothing until their defragmentation ends. */
  readonly defragmenting?: readonly string[];
  /** Some endpoint has at least refused the user. */
  readonly isReachable: boolean;
  /** A member tells its status only to a user, and the given one is missing or wrong. */
  readonly isLoginRefused?: boolean;
}

type MemberReply = Pick<Answering, "endpoint" | "status">;

export const recordOf = ({ id, name, isLearner, peerUrls, clientUrls }: Member): MemberRecord => ({
  id: hexId(id),
  name,
  isLearner,
  peerUrls,
  clientUrls,
});

const idOf = ({ status }: MemberReply): string => hexId(status.header?.memberId ?? 0n);
const clusterOf = ({ status }: MemberReply): string => hexId(status.header?.clusterId ?? 0n);
const isLeader = ({ status }: MemberReply): boolean => status.leader === status.header?.memberId;

/** Without a login, etcd takes the common name of a client certificate for the user. */
const needsLogin = (error: unknown): boolean => isRefused(error) || kindOf(error) === "UserNotFound";
export const refusesLogin = (error: unknown): boolean => needsLogin(error) || kindOf(error) === "AuthFailed";

const PROBE = { cluster: "any", isProbe: true, isAnonymous: true, isOptional: true } as const;

/** Logs in only if a member demands it, because a login needs a leader. */
class StatusClient implements AsyncDisposable {
  /** The first call for the status of each endpoint. */
  readonly asked = new Map<string, Promise<StatusResponse>>();
  /** The endpoints that have accepted a connection, but not answered a call. */
  readonly busy = new Set<string>();
  readonly #context: CommandContext;
  readonly #probes = new Map<string, Promise<Connected>>();
  readonly #endpoints: readonly string[];
  login: Promise<Connected> | undefined;
  isLoginRefused = false;

  constructor(context: CommandContext, endpoints: readonly string[]) {
    this.#context = context;
    this.#endpoints = endpoints;
  }

  probe(endpoint: string): Promise<Connected> {
    return this.#probes.getOrInsertComputed(endpoint, () => this.#context.connect({ ...PROBE, endpoints: [endpoint] }));
  }

  async #call<Request, Response>(endpoint: string, method: MethodOf<Request, Response>, request: Request) {
    const call = ({ client, timeoutMs }: Connected) => client.call(method, request, { timeoutMs, endpoint });
    try {
      return await call(await this.probe(endpoint));
    } catch (error) {
      if (!needsLogin(error)) throw error;
      const endpoints = [...new Set([...this.#endpoints, endpoint])];
      this.login ??= this.#context.connect({ endpoints, cluster: "any", isProbe: true });
      return this.login.then(call).catch((again: unknown) => {
        this.isLoginRefused ||= refusesLogin(again);
        throw again;
      });
    }
  }

  /** Fails with a plain error, which `locate` reports at once, without examining the endpoint. */
  readonly status = (endpoint: string): Promise<StatusResponse> =>
    this.#call(endpoint, Maintenance.methods.status, {}).catch((error: unknown) => {
      if (!connectionErrorIn(error) && !refusesLogin(error)) this.busy.add(endpoint);
      throw new Error(connectionErrorIn(error)?.message ?? errorText(error));
    });

  /** etcd checks the login and the alarms only when its leader has confirmed the read, so those refusals are answers too. */
  async answersRead(endpoint: string): Promise<boolean> {
    const { client, timeoutMs } = await this.probe(endpoint);
    return client.call(KV.methods.range, ANY_READ, { timeoutMs, endpoint }).then(
      () => true,
      (error: unknown) => refusesLogin(error) || kindOf(error) === "Corrupt",
    );
  }

  async outcomes(endpoints: readonly string[]): Promise<{ replies: MemberReply[]; failures: string[] }> {
    const calls = [...new Set(endpoints)].map((endpoint) =>
      this.asked.getOrInsertComputed(endpoint, this.status).then(
        (status) => ({ endpoint, status }),
        (error: Error) => `${endpoint}: ${error.message}`,
      ),
    );
    const all = await Promise.all(calls);
    return {
      replies: all.filter((each) => typeof each !== "string"),
      failures: all.filter((each) => typeof each === "string"),
    };
  }

  async members({ endpoint }: MemberReply): Promise<Member[]> {
    const { members } = await this.#call(endpoint, Cluster.methods.memberList, { linearizable: false });
    if (members.some(isProxy)) throw new Error(PROXY_PROBLEM);
    return members;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const opening of [...this.#probes.values(), this.login])
      await (await opening?.catch(() => undefined))?.[Symbol.asyncDispose]();
  }
}

/** Returns the voter with the most current member list, in the cluster that most answers come from. */
function referenceAmong(replies: readonly MemberReply[], apart: string | undefined): MemberReply | undefined {
  const others = replies.filter((each) => idOf(each) !== apart);
  const counted = others.length > 0 ? others : replies;
  const sizeOf = (one: MemberReply): number =>
    new Set(counted.filter((each) => clusterOf(each) === clusterOf(one)).map(idOf)).size;
  return counted
    .filter(({ status }) => !status.isLearner)
    .sort(
      (a, b) =>
        sizeOf(b) - sizeOf(a) || Number(isLeader(b)) - Number(isLeader(a)) || b.status.raftTerm - a.status.raftTerm,
    )[0];
}

async function metricsOf(
  statusClient: StatusClient,
  at: Answering,
  members: readonly Member[],
): Promise<Partial<MemberStatus>> {
  const metrics = await MemberMetrics.open(await statusClient.probe(at.endpoint), []);
  const remotes = members.filter(({ id }) => id !== at.member.id).map(({ id }) => hexId(id));
  const links = await peerLinks(metrics, at, remotes);
  const page = links?.page ?? (await metrics.read(at));
  return { peers: links?.connected, quota: limitOf(at.status, page?.value(QUOTA_METRIC)) };
}

async function defragmentingAmong(statusClient: StatusClient, endpoints: Iterable<string>): Promise<string[]> {
  const asking = [...endpoints].map(async (endpoint) => {
    const metrics = await MemberMetrics.open(await statusClient.probe(endpoint), []);
    const page = await metrics.read({ member: { id: 0n }, endpoint });
    return page?.value("etcd_disk_defrag_inflight") === 1 ? [endpoint] : [];
  });
  return (await Promise.all(asking.map((each) => each.catch(() => [])))).flat();
}

export async function view(request: ViewRequest, context: CommandContext): Promise<View> {
  const { more = [], apart, withMetrics, withoutLinksOf } = request;
  const endpoints = [...(await context.endpoints()).map((each) => each.trim()), ...more];
  await using statusClient = new StatusClient(context, endpoints);
  const reference = referenceAmong((await statusClient.outcomes(endpoints)).replies, apart);
  const clusterId = reference ? clusterOf(reference) : "";
  const members = reference ? await statusClient.members(reference) : [];

  const search = searchOf(
    { header: reference?.status.header, members },
    endpoints,
    statusClient.status,
    statusClient.asked,
  );
  const { tls } = reference ? await statusClient.probe(reference.endpoint) : {};
  const found = await Promise.all(members.map((member) => locate(member, search, { tls })));
  const answers = found.flatMap((each) => ("answer" in each ? { endpoint: each.endpoint, status: each.answer } : []));
  const committed = Math.max(...answers.map(({ status }) => status.raftIndex));

  // Under load, a member with a slow disk or a long link is always behind the others, and serves all the same.
  const deadlineMs = performance.now() + context.flags.milliseconds("command-timeout");
  const catchesUp = async (endpoint: string, status: StatusResponse | undefined): Promise<boolean> => {
    if (status && status.raftAppliedIndex >= committed) return true;
    if (!status?.leader || performance.now() > deadlineMs) return false;
    await delay(NEXT_LOOK_MS);
    return catchesUp(endpoint, await statusClient.status(endpoint).catch(() => undefined));
  };

  const describe = async (each: (typeof found)[number]): Promise<MemberView> => {
    const { member } = each;
    if ("problem" in each)
      return { ...recordOf(member), silence: member.clientUrls.length > 0 ? each.problem : "has never started" };

    const { endpoint, answer: status } = each;
    const hasLeader = status.leader !== 0n;
    const [isCaughtUp, answersRead] = await Promise.all([
      catchesUp(endpoint, status),
      hasLeader && !status.isLearner && statusClient.answersRead(endpoint),
    ]);
    const isServing = status.isLearner ? hasLeader && isCaughtUp : answersRead;
    if (hasLeader && !isServing) statusClient.busy.add(endpoint);
    const facts = {
      endpoint,
      version: status.version,
      leader: hasLeader ? hexId(status.leader) : undefined,
      revision: status.header?.revision ?? 0,
      raftTerm: Number(status.raftTerm),
      raftIndex: Number(status.raftIndex),
      dbSize: status.dbSize,
      isCaughtUp,
      isServing,
    };
    const at = { member, endpoint, status, isLeader: status.leader === member.id };
    const isAwaited = ({ id }: Member): boolean => hexId(id) !== withoutLinksOf;
    const peers = isAwaited(member) ? members.filter(isAwaited) : [];
    return {
      ...recordOf(member),
      status: { ...facts, ...(withMetrics && (await metricsOf(statusClient, at, peers))) },
    };
  };

  const foreignMemberOf = async (each: MemberReply): Promise<View["foreignMembers"][number]> => {
    const isInUse = each.status.leader !== 0n && (await statusClient.members(each).catch(() => [])).length > 1;
    return { endpoint: each.endpoint, id: idOf(each), isInUse };
  };
  // What answers at the URL of a member that was found elsewhere, such as localhost, says nothing about that member.
  const silentUrls = found.flatMap((each) => ("problem" in each ? each.member.clientUrls : []));
  const { replies, failures } = await statusClient.outcomes([...endpoints, ...silentUrls]);
  const leader = answers.filter(isLeader).sort((a, b) => b.status.raftTerm - a.status.raftTerm)[0];
  return {
    members: await Promise.all(found.map(describe)),
    clusterId,
    leader: leader && idOf(leader),
    alarms: alarmsIn(answers.map(({ status }) => status)).map(({ memberId, alarm }) => ({
      memberId: hexId(memberId),
      alarm,
    })),
    foreignMembers: await Promise.all(
      replies.filter((each) => reference && clusterOf(each) !== clusterId).map(foreignMemberOf),
    ),
    failures,
    defragmenting: await defragmentingAmong(statusClient, statusClient.busy),
    isReachable: replies.length > 0 || statusClient.login !== undefined,
    isLoginRefused: statusClient.isLoginRefused && replies.length === 0,
  };
}
