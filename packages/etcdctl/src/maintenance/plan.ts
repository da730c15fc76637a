// The course of every command that changes a cluster: check the user and the cluster, show the plan, then take one step
// after the other, each only if the cluster is healthy at that moment. A failure says how far the command has come.
import { ERROR, ExitError, exitSilently, startProgress, terminalText } from "@etcd-ts/cli";
import { Auth } from "@etcd-ts/client/wire";
import { sleep } from "@etcd-ts/client/internal";
import { isConfirmed, shouldConfirm } from "../args/confirm.ts";
import { type Disk, disksOf } from "../members/disk.ts";
import { isOwnServer, METRICS_ADVICE, MemberMetrics } from "../members/member-metrics.ts";
import { QUOTA_METRIC, quotaOf } from "../members/quota.ts";
import type { CommandContext, Connected } from "../context.ts";
import { errorText, isRefused, withConsequence } from "../errors.ts";
import { isHidden, isOutOfReach, silenceText, withLinks } from "./links.ts";
import { type Answering, membersAt, rootNeeded, type Silent, type Survey, survey, titleOf } from "./survey.ts";
import type { Durations } from "../members/metrics.ts";

/** How long a member may take to find a leader, and to catch up with it. */
const ELECTION_TIMEOUT_MS = 15_000;
const CATCH_UP_TIMEOUT_MS = 60_000;
/** A step counts as slow after this time, and again at each interval. */
const SLOW_STEP_MS = 10_000;
const REMINDER_INTERVAL_MS = 60_000;
const POLL_INTERVAL_MS = 200;
export const DEFRAG_METRIC = "etcd_disk_backend_defrag_duration_seconds";
export const NOTHING_CHANGED = "nothing was changed";

/** Throws if a command must not go on in this cluster. */
export type Requirement = (cluster: Survey) => void;

export interface Step<Result = void> {
  /** Shown while the step runs. */
  readonly title: string;
  /** Time to wait before the health check. */
  readonly pauseMs?: number;
  /** Ends the error message if the cluster is not healthy before the step, or the step fails. */
  readonly ifStopped: () => string;
  /** @param cluster the result of the health check */
  run(cluster: Survey): Promise<Result>;
}

/** What a member's status and metrics tell. */
export interface MemberFacts {
  /** Infinite if it is disabled, and undefined if it is unknown. */
  readonly quota: number | undefined;
  readonly isOwnServer: boolean;
  /** Undefined if the member does not report it. */
  readonly disks: readonly Disk[];
  /** Those since its start. Undefined if it does not report them. */
  readonly defragmentations: Durations | undefined;
  /** Says which checks cannot run, if its metrics cannot be read. */
  readonly unchecked: string | undefined;
}

export interface MaintenanceOptions {
  /** Returns the ID of a member that must not be relied on for requests. */
  readonly avoid?: (members: Survey["members"]) => bigint | undefined;
  /** The command changes only the members in --endpoints, so a peer link can vouch for a voter that is out of reach. */
  readonly isForEndpoints?: boolean;
  /** Says how to do the job if some voters are out of reach. Continues "Or". */
  readonly otherWay: (found: Survey) => string;
}

interface Opened extends Pick<MaintenanceOptions, "otherWay"> {
  readonly given: readonly string[];
  readonly initial: Survey;
  readonly avoidedId: bigint | undefined;
  readonly selectedIds: readonly bigint[] | undefined;
}

/** A cluster that a command is about to change. */
export class MaintainedCluster implements AsyncDisposable {
  readonly #context: CommandContext;
  /** --endpoints. */
  readonly #endpoints: readonly string[];
  readonly #avoidedId: bigint | undefined;
  /** Undefined if the command is for all members. */
  readonly #selectedIds: readonly bigint[] | undefined;
  readonly #otherWay: MaintenanceOptions["otherWay"];
  readonly #firstFacts = new Map<bigint, Promise<MemberFacts>>();
  /** Reaches the voters themselves: --endpoints may name only a learner, or a member that is about to go. */
  readonly connected: Connected;
  /** The state in which the command has found the cluster. */
  readonly initial: Survey;
  /** The state at the last successful health check. */
  latest: Survey;
  readonly metrics: MemberMetrics;

  private constructor(context: CommandContext, connected: Connected, metrics: MemberMetrics, found: Opened) {
    this.#context = context;
    this.connected = connected;
    this.metrics = metrics;
    this.#endpoints = found.given;
    this.#avoidedId = found.avoidedId;
    this.#selectedIds = found.selectedIds;
    this.#otherWay = found.otherWay;
    this.initial = found.initial;
    this.latest = found.initial;
  }

  /** @throws ExitError if the cluster has no quorum, or the user may not maintain it */
  static async open(
    context: CommandContext,
    { avoid, isForEndpoints, otherWay }: MaintenanceOptions,
  ): Promise<MaintainedCluster> {
    await using first = await context.connect({ isProbe: true, cluster: "one" });
    const given = first.client.endpoints.map((endpoint) => endpoint.trim());
    const surveyed = await unchangedOnFailure(async () => {
      const found = await survey(first, given);
      await requireRoot(first);
      return found;
    });
    const avoidedId = avoid?.(surveyed.members);
    const selectedIds = isForEndpoints ? await unchangedOnFailure(() => membersAt(first, given, surveyed)) : undefined;
    const metrics = await unchangedOnFailure(() => MemberMetrics.open(first, context.flags.list("metrics-urls")));
    const initial = await withLinks(surveyed, metrics);
    const voters = initial.voters.filter(({ member }) => member.id !== avoidedId).map(({ endpoint }) => endpoint);
    const connected = await context.connect({
      endpoints: voters.length > 0 ? voters : given,
      isProbe: true,
      cluster: "one",
    });
    return new MaintainedCluster(context, connected, metrics, { given, initial, avoidedId, selectedIds, otherWay });
  }

  /** Returns those of the members that the command is for. */
  selected<Each extends Answering | Silent>(members: readonly Each[]): readonly Each[] {
    return members.filter(({ member }) => this.#selectedIds?.includes(member.id) ?? true);
  }

  /**
   * Checks the cluster as before a step, so that a dry run fails where the first step would.
   * @param settle waits for something in the healthy cluster, which is then checked again
   * @throws ExitError
   */
  validate(requirement: Requirement, settle?: (cluster: Survey) => Promise<void>): Promise<Survey> {
    return unchangedOnFailure(async () => {
      const found = await this.healthy(requirement, this.initial);
      if (!settle) return found;
      await settle(found);
      return this.healthy(requirement);
    }).catch((error: unknown) => {
      const advice = this.#reachAdvice();
      throw advice === undefined ? error : new ExitError(ERROR, `${errorText(error)}. ${advice}`, { cause: error });
    });
  }

  /** Returns the way on if voters that the command needs are out of reach, and may well run. */
  #reachAdvice(): string | undefined {
    const silent = this.initial.silent.filter(({ member }) => member.id !== this.#avoidedId);
    if (this.#selectedIds) {
      const isUnknown = silent.some((each) => isOutOfReach(each) && !each.link);
      return isUnknown ? `A member in --endpoints can tell whether its peers run, if you ${METRICS_ADVICE}` : undefined;
    }
    if (!silent.some(isHidden)) return undefined;
    return `Add each member's own address, or a tunnel to it, to --endpoints. Or ${this.#otherWay(this.initial)}`;
  }

  /** Like {@link factsOf}, but asks each member only once. */
  firstFactsOf(at: Answering): Promise<MemberFacts> {
    const facts = this.#firstFacts.get(at.member.id) ?? this.factsOf(at);
    this.#firstFacts.set(at.member.id, facts);
    return facts;
  }

  async factsOf(at: Answering): Promise<MemberFacts> {
    const metrics = await this.metrics.read(at);
    const quota = quotaOf(at.status, metrics?.value(QUOTA_METRIC));
    const lacking = [
      ...(quota === undefined ? ["its quota"] : []),
      ...(metrics || at.member.isLearner ? [] : ["whether it is sending a snapshot"]),
    ];
    const text = `cannot read the metrics of ${terminalText(at.endpoint)}, so ${lacking.join(" and ")} ${lacking.length > 1 ? "are" : "is"} unknown: ${METRICS_ADVICE}`;
    const unchecked = lacking.length > 0 ? text : undefined;
    const defragmentations = metrics?.durations(DEFRAG_METRIC);
    return { quota, isOwnServer: isOwnServer(metrics), disks: disksOf(metrics), defragmentations, unchecked };
  }

  /** On a terminal, asks unless --yes is set. @throws ExitError if the answer is no */
  async confirm(question: string): Promise<void> {
    if (shouldConfirm(this.#context) && !(await isConfirmed(this.#context, question))) {
      throw exitSilently(ERROR, NOTHING_CHANGED);
    }
  }

  /** @throws ExitError at the first failure; the remaining steps are not taken */
  async carryOut(steps: readonly Step[], requirement: Requirement): Promise<void> {
    for (const step of steps) await this.take(step, requirement);
  }

  /** Takes one step if the cluster is healthy, and returns its result. @throws ExitError */
  async take<Result>(step: Step<Result>, requirement: Requirement, onSlow?: () => void): Promise<Result> {
    if (step.pauseMs) await sleep(step.pauseMs);
    const progress = await startProgress(this.#context.io, step.title);
    const remind = (): void => {
      onSlow?.();
      reminder = setTimeout(remind, REMINDER_INTERVAL_MS);
    };
    let reminder = setTimeout(remind, SLOW_STEP_MS);
    try {
      return await step.run(await this.healthy(requirement));
    } catch (error) {
      throw withConsequence(error, step.ifStopped());
    } finally {
      clearTimeout(reminder);
      progress.stop();
    }
  }

  /** Waits until each voter that answers has a leader, and has applied what the cluster has committed by now. */
  async healthy(requirement: Requirement, known?: Survey): Promise<Survey> {
    const startMs = performance.now();
    let cluster = known ? this.#acceptLinks(known) : await this.#survey();
    const committed = Math.max(...cluster.voters.map(({ status }) => status.raftIndex));
    for (;;) {
      requirement(cluster);
      const waitedMs = performance.now() - startMs;
      const leaderless = cluster.voters.find(({ status }) => status.leader === 0n);
      const behind = cluster.voters.find(({ status }) => status.raftAppliedIndex < committed);
      if (!leaderless && !behind) {
        this.latest = cluster;
        return cluster;
      }
      if (leaderless && waitedMs > ELECTION_TIMEOUT_MS) {
        throw new ExitError(ERROR, `${titleOf(leaderless.member)} has no leader`);
      }
      if (behind && waitedMs > CATCH_UP_TIMEOUT_MS) {
        const indexes = `index ${behind.status.raftAppliedIndex} of ${committed}`;
        throw new ExitError(ERROR, `${titleOf(behind.member)} has not caught up after a minute: ${indexes}`);
      }
      await sleep(POLL_INTERVAL_MS);
      cluster = await this.#survey();
    }
  }

  /** Does not wait again for a member that was silent at the start, if the command can do without its answer. */
  async #survey(): Promise<Survey> {
    const givenUp = this.initial.silent.filter(
      (each) => each.member.isLearner || each.member.id === this.#avoidedId || this.#isJudgedByLink(each),
    );
    const found = await survey(this.connected, this.#endpoints, givenUp);
    return this.#selectedIds ? this.#acceptLinks(await withLinks(found, this.metrics)) : found;
  }

  /** A voter that has answered at the start must go on answering. */
  #isJudgedByLink({ member: { id } }: Silent): boolean {
    if (!this.#selectedIds || this.#selectedIds.includes(id)) return false;
    return this.initial.silent.some((each) => each.member.id === id && isOutOfReach(each));
  }

  #acceptLinks(found: Survey): Survey {
    const linked = found.silent.filter((each) => each.link?.isUp && this.#isJudgedByLink(each));
    const silent = found.silent.filter((each) => !linked.includes(each));
    return { ...found, silent, linked: linked.map(({ member }) => member) };
  }

  [Symbol.asyncDispose](): PromiseLike<void> {
    return this.connected[Symbol.asyncDispose]();
  }
}

/** Requires that all voters answer: taking another one out of service could otherwise break the quorum. */
export const allVotersAnswer: Requirement = ({ silent }) => {
  const missing = silent.filter(({ member }) => !member.isLearner);
  if (missing.length === 0) return;
  throw new ExitError(ERROR, missing.map(silenceText).join("; "));
};

async function unchangedOnFailure<T>(check: () => Promise<T>): Promise<T> {
  try {
    return await check();
  } catch (error) {
    throw withConsequence(error, NOTHING_CHANGED);
  }
}

/**
 * Some versions of etcd let any user compact and read a status, and refuse only a later step. All let only root list the
 * roles, unless authentication is disabled.
 */
export async function requireRoot({ client, timeoutMs }: Connected, endpoint?: string): Promise<void> {
  try {
    await client.call(Auth.methods.roleList, {}, { timeoutMs, endpoint });
  } catch (error) {
    if (isRefused(error)) throw rootNeeded(error);
  }
}
