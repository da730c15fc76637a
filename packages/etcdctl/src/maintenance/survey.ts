// Finds out which members a cluster has, where each one answers, and how it is doing.
import { setTimeout as delay } from "node:timers/promises";
import { ERROR, ExitError, hexId, terminalText } from "@etcd-ts/cli";
import { endpointKey } from "@etcd-ts/client/net";
import {
  Cluster,
  Maintenance,
  type Member,
  type MemberListResponse,
  type ResponseHeader,
  type StatusResponse,
} from "@etcd-ts/client/wire";
import type { Connected } from "../context.ts";
import { errorText, exitWith, isRefused, isTransient } from "../errors.ts";
import { diagnoseAll } from "../failure/diagnose.ts";
import { explainedFailure } from "../failure/outage.ts";
import { directUrls, isSharedUrl } from "../members/member-urls.ts";

/** An advertised URL that is this much slower than another endpoint of its member is examined. */
const HEAD_START_MS = 100;
/** A balancer that chooses among three members at random passes this many calls once in 59,000 times. */
const STEADY_CALLS = 10;

export interface Answering {
  readonly member: Member;
  readonly endpoint: string;
  readonly status: StatusResponse;
  readonly isLeader: boolean;
}

export interface Silent {
  readonly member: Member;
  /** Continues a sentence that starts with the member, as in "does not answer at ...". */
  readonly problem: string;
  /** The error of the call to its first client URL, if that may pass. */
  readonly cause?: unknown;
  /** Its process accepts connections. */
  readonly isRunning?: boolean;
  /** Set if no call gets as far as the member, so that its silence does not show whether it runs. */
  readonly barrier?: "other member" | "no connection" | undefined;
  /** Whether a voter that answers is connected to its peer port. Undefined if that is unknown. */
  readonly link?: { readonly isUp: boolean; readonly witness: Member } | undefined;
}

export interface Survey {
  readonly members: readonly Member[];
  /** The voters that answer, the leader last. */
  readonly voters: readonly Answering[];
  readonly learners: readonly Answering[];
  /** Voters and learners that do not answer. */
  readonly silent: readonly Silent[];
  /** Voters that do not count as silent, because the command accepts their peer links in place of an answer. */
  readonly linked: readonly Member[];
}

class OtherMemberError extends Error {}

/** A gRPC proxy lists only itself, with the ID 0. */
export const isProxy = ({ id }: Member): boolean => id === 0n;
export const PROXY_PROBLEM =
  "the endpoint is a gRPC proxy, which hides the members: name the members themselves in --endpoints";

export const titleOf = ({ id, name }: Member): string => `member ${hexId(id)} (${terminalText(name) || "not started"})`;

export const latestRevision = ({ voters }: Survey): number =>
  Math.max(0, ...voters.map(({ status }) => status.header?.revision ?? 0));

/** Returns the error for a user whom the cluster does not allow to maintain it. */
export const rootNeeded = (error: unknown): ExitError =>
  new ExitError(ERROR, `${errorText(error)}: this command needs a --user with the root role`, { cause: error });

/**
 * @param endpoints see {@link searchOf}
 * @param givenUp members that are not asked again
 * @throws if the cluster has no quorum, or refuses the user
 */
export async function survey(
  connected: Connected,
  endpoints: readonly string[],
  givenUp: readonly Silent[] = [],
): Promise<Survey> {
  const { client, timeoutMs } = connected;
  const list = await client
    .call(Cluster.methods.memberList, { linearizable: true }, { timeoutMs })
    .catch(async (error: unknown) => {
      throw isRefused(error) ? rootNeeded(error) : await explainedFailure(connected, error);
    });
  const { members } = list;
  if (members.some(isProxy)) throw new ExitError(ERROR, PROXY_PROBLEM);
  const askStatus = (endpoint: string) => client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint });
  const search = searchOf(list, endpoints, askStatus);
  const found = await Promise.all(
    members.map((member) => givenUp.find((each) => each.member.id === member.id) ?? locate(member, search, connected)),
  );
  const answering = found
    .filter((each) => "answer" in each)
    .map(({ member, endpoint, answer }) => ({
      member,
      endpoint,
      status: answer,
      isLeader: answer.leader === member.id,
    }));
  return {
    members,
    voters: answering.filter(({ member }) => !member.isLearner).sort((a, b) => Number(a.isLeader) - Number(b.isLeader)),
    learners: answering.filter(({ member }) => member.isLearner),
    silent: found.filter((each) => "problem" in each),
    linked: [],
  };
}

/** Returns the IDs of the members at these endpoints. @throws ExitError if one is silent, or of another cluster */
export function membersAt(
  { client, timeoutMs }: Connected,
  endpoints: readonly string[],
  { voters }: Survey,
): Promise<bigint[]> {
  const ids = endpoints.map(async (endpoint): Promise<bigint> => {
    const name = terminalText(endpoint);
    const { header } = await client
      .call(Maintenance.methods.status, {}, { timeoutMs, endpoint })
      .catch((error: unknown) => {
        throw exitWith(ERROR, error, (reason) => `${name} does not answer: ${reason}`);
      });
    if (voters.some(({ status }) => status.header?.clusterId !== header?.clusterId))
      throw new ExitError(ERROR, `${name} belongs to another cluster than the other endpoints`);
    return header?.memberId ?? 0n;
  });
  return Promise.all(ids);
}

interface Reply {
  readonly header: ResponseHeader | undefined;
}

interface Search<Answer> {
  readonly members: readonly Member[];
  readonly endpoints: readonly string[];
  readonly askOnce: (endpoint: string) => Promise<Answer>;
  readonly askAgain: (endpoint: string) => Promise<Answer>;
}

interface Located<Answer> {
  readonly member: Member;
  readonly endpoint: string;
  readonly answer: Answer;
}

/**
 * @param endpoints where a member may answer if its client URLs lead nowhere, or to another member
 * @param ask makes any call that the member at an endpoint answers by itself
 * @param asked the first call to each endpoint, which the search adds to
 */
export function searchOf<Answer extends Reply>(
  { header, members }: MemberListResponse,
  endpoints: readonly string[],
  ask: (endpoint: string) => Promise<Answer>,
  asked = new Map<string, Promise<Answer>>(),
): Search<Answer> {
  const requireCluster = (answer: Answer): Answer => {
    // A member's ID comes from its peer URLs and the token, so a new cluster on its machine has the same one.
    const clusterId = answer.header?.clusterId ?? 0n;
    if (header === undefined || clusterId === header.clusterId) return answer;
    throw new Error(`a member of another cluster (${hexId(clusterId)}) answers there`);
  };
  const askOnce = (endpoint: string) => asked.getOrInsertComputed(endpoint, ask).then(requireCluster);
  const askAgain = (endpoint: string) => ask(endpoint).then(requireCluster);
  return { members, endpoints, askOnce, askAgain };
}

/** Trusts only the ID in an answer: members may advertise a load balancer, or all the same loopback address. */
export async function locate<Answer extends Reply>(
  member: Member,
  { members, endpoints, askOnce, askAgain }: Search<Answer>,
  { tls, beginWait }: Pick<Connected, "tls" | "beginWait">,
): Promise<Located<Answer> | Silent> {
  const { id } = member;
  const clientUrls = directUrls(member, members);
  if (clientUrls.length === 0) return { member, problem: "has no client URL" };
  const answerAt = async (endpoint: string): Promise<Located<Answer>> => {
    const answer = await askOnce(endpoint);
    const answeringId = answer.header?.memberId ?? 0n;
    if (answeringId !== id) throw new OtherMemberError(`member ${hexId(answeringId)} answers there`);
    return { member, endpoint, answer };
  };
  /** One answer does not show where the next call goes, because a service mesh balances each call. */
  const steadyAnswerAt = async (endpoint: string): Promise<Located<Answer>> => {
    const found = await answerAt(endpoint);
    const answers = await Promise.all(Array.from({ length: STEADY_CALLS }, () => askAgain(endpoint)));
    if (answers.every(({ header }) => header?.memberId === id)) return found;
    throw new Error("several members answer there in turn, so add each member's own address to --endpoints");
  };
  const isDirect = (endpoint: string): boolean => clientUrls.map(endpointKey).includes(endpointKey(endpoint));
  const others = [...new Set([...endpoints, ...member.clientUrls])].filter((endpoint) => !isDirect(endpoint));
  const elsewhere = (ask: typeof answerAt) => Promise.any(others.map(ask)).catch(() => undefined);

  // Ask all at once, but prefer the member's own URLs, which stay with it.
  const advertised = Promise.any(clientUrls.map((url) => (isSharedUrl(url, members) ? steadyAnswerAt : answerAt)(url)));
  // A call to an address that leads nowhere fails only at its timeout.
  const detour = elsewhere(answerAt).then(async (found) => {
    if (!found || (await Promise.race([advertised, delay(HEAD_START_MS)]))) return advertised;
    const findings = await diagnoseAll(clientUrls, tls);
    const leadsNowhere = findings.every((each) => each && each.step !== "no leader");
    return (leadsNowhere && (await elsewhere(steadyAnswerAt))) || advertised;
  });
  try {
    return await Promise.race([advertised, detour]).finally(beginWait?.(clientUrls));
  } catch (failure) {
    const errors = (failure as AggregateError).errors as unknown[];
    const refusal = errors.find(isRefused);
    if (refusal) throw rootNeeded(refusal);
    const problem = terminalText(`does not answer at ${clientUrls[0]}: ${errorText(errors[0])}`);
    const found = await elsewhere(steadyAnswerAt);
    if (found) return found;
    if (errors.every((error) => error instanceof OtherMemberError)) return { member, problem, barrier: "other member" };
    if (!errors.some(isTransient)) return { member, problem };

    const findings = await diagnoseAll(clientUrls, tls);
    const cause = findings.find((each) => each?.silence) ?? findings.find((each) => each !== undefined);
    if (!cause) return { member, problem, cause: errors[0] };
    const isRunning = cause.silence === "busy" || cause.silence === "not serving";
    const hasNoConnection = cause.step === "dns" || cause.step === "tcp" || cause.isMisconfigured;
    return {
      member,
      cause: errors[0],
      isRunning,
      barrier: hasNoConnection ? "no connection" : undefined,
      problem: `${problem} (${cause.problem})`,
    };
  }
}
