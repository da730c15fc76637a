/**
 * Settles disputed entries: committed requests that this server refuses, but some release of etcd applies
 * (admission.ts). The member must do what the others do, and the log does not say which releases they run.
 *
 *   known      The entry is new, and the release of every other member is known. The member follows them.
 *   presumed   The members may have run another release then, or one of them is unknown. The member follows those that
 *              it knows, and then compares its hash with theirs (repair/verification.ts).
 *   unknown    The members disagree among themselves, or none is left that ran etcd. The member stops applying, and
 *              needs the leader's snapshot, or `--apply-rules-of`.
 */
import { hexId } from "../../lib/bytes.ts";
import { DivergenceError } from "../../lib/damage.ts";
import { parseVersion } from "../../membership/index.ts";
import type { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import type { Markers } from "../../storage/internal.ts";
import { isRequestOf } from "../consensus/request-ids.ts";
import type { Environment } from "../environment.ts";
import { CLUSTER_VERSION_CHECK_MS, PUBLISH_RETRY_MS } from "../limits.ts";
import type { PeerVersion, Transport } from "../transport.ts";
import { type AdmissionDeps, addsLongName, OWN_RULES, type Rules, refusalBy, rulesOf } from "./admission.ts";
import { requestKind } from "./request-text.ts";

export interface DisputesDeps {
  readonly env: Pick<Environment, "clock" | "config" | "logger">;
  readonly state: AdmissionDeps;
  readonly transport: Pick<Transport, "memberVersion">;
  readonly markers: Markers;
  /** Last index of the log when the member started. */
  readonly startIndex: number;
  readonly stop: AbortSignal;
  otherMembers(): readonly bigint[];
  hasOtherVoters(): boolean;
  leaderId(): bigint;
  /** Returns whether the member is starting, catching up, or applying entries as they are committed. */
  phase(): "starting" | "behind" | "current";
  /** Has the hash compared with the other members. Resolves once a restart would do that too. */
  verify(): Promise<void>;
}

interface Verdict {
  readonly isApplied: boolean;
  readonly isKnown: boolean;
}

const NAME_A_RELEASE =
  "to decide it, start this member once with --apply-rules-of=VERSION, the release of etcd to agree with";

const changesKeys = ({ put, deleteRange, txn, leaseRevoke }: InternalRaftRequest): boolean =>
  (put ?? deleteRange ?? txn ?? leaseRevoke) !== undefined;

export class Disputes {
  readonly #deps: DisputesDeps;
  /** The last answer of each member. It stays while the member is down, which applies the entry when it returns. */
  readonly #versions = new Map<bigint, PeerVersion>();
  #asking = Promise.resolve();
  #isAskQueued = false;
  #askedAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: DisputesDeps) {
    this.#deps = deps;
  }

  /** Notes that a member has published itself. Each start does that, and only a start changes the release. */
  memberStarted(id: bigint): void {
    this.#deps.state.alarms.startedSinceChange.add(id);
    this.#versions.delete(id);
    void this.#ask();
  }

  /** Notes that a snapshot has replaced entries, among which any member may have started with another release. */
  skippedEntries(): void {
    this.#versions.clear();
    void this.#ask();
  }

  /** Resolves with whether to apply the request. Rejects with DivergenceError if that cannot be known. */
  async settle(index: number, request: InternalRaftRequest): Promise<boolean> {
    const { env, verify } = this.#deps;
    const unknown = (reason: string, advice = NAME_A_RELEASE): DivergenceError =>
      new DivergenceError(
        `releases of etcd give different results for entry ${index}, a ${requestKind(request)}, and ${reason}; ${advice}`,
      );
    const { isApplied, isKnown } = await this.#verdict(index, request, unknown);
    if (isApplied && addsLongName(request)) {
      throw new DivergenceError(
        `entry ${index} adds a user or role whose name is too long for this server; delete it through a member of etcd`,
      );
    }
    if (!isKnown) await verify();
    if (isApplied) {
      env.logger.warn("applying a request that this server would refuse, because the cluster's etcd applies it", {
        index,
        request: requestKind(request),
        user: request.header?.username ?? "",
        refusal: refusalBy(this.#deps.state, request, OWN_RULES)?.message,
      });
    }
    return isApplied;
  }

  async #verdict(
    index: number,
    request: InternalRaftRequest,
    unknown: (reason: string, advice?: string) => Error,
  ): Promise<Verdict> {
    const { env, markers, phase, startIndex, state } = this.#deps;
    const isAdmitted = (rules: Rules): boolean => !refusalBy(state, request, rules);
    if (env.config.applyRulesOf !== "" && phase() === "starting") {
      const version = parseVersion(env.config.applyRulesOf);
      return { isApplied: isAdmitted(version ? rulesOf(version) : OWN_RULES), isKnown: false };
    }
    const isFromStart = index <= startIndex;
    const { peers, isComplete } = await this.#peers();
    if (peers.length === 0) {
      if (isFromStart && (markers.etcdLog.isSet || markers.unverified.isSet))
        throw unknown("the log does not say which release wrote it");
      return { isApplied: false, isKnown: true };
    }
    const votes = peers.flatMap(({ id, answer }) => {
      const rules = this.#rulesOfPeer(id, answer, request);
      return rules ? [{ id, answer, rules, isApplied: isAdmitted(rules) }] : [];
    });
    const [first] = votes;
    if (!first && isFromStart && markers.etcdLog.isSet) throw unknown("no member runs the etcd that wrote it any more");
    // The hash covers only keys.
    if (!first && !isFromStart && phase() !== "current" && !changesKeys(request))
      throw unknown("the other members may have run etcd then");
    if (votes.some(({ isApplied }) => isApplied !== first?.isApplied)) {
      const texts = votes.map(
        ({ id, answer, isApplied }) => `${hexId(id)} (${answer.server}) ${isApplied ? "applies" : "refuses"} it`,
      );
      const leader = votes.find(({ id }) => id === this.#deps.leaderId()) ?? first;
      const release = leader?.isApplied ? leader.answer.server : "etcd-ts";
      throw unknown(
        `the other members disagree: ${texts.join(", ")}`,
        "they have diverged, so replace those that differ from the leader; " +
          `without the leader's snapshot, start this member once with --apply-rules-of=${release} to agree with it`,
      );
    }
    // What etcd does for these two rules also depends on its last restart, and on whether its client still waits.
    const dependsOn = (rule: keyof Rules): boolean =>
      votes.some(({ rules, isApplied }) => isAdmitted({ ...rules, [rule]: !rules[rule] }) !== isApplied);
    if (first?.isApplied && state.alarms.lastChange?.isPresumed && !changesKeys(request))
      throw unknown("it is unknown whether they have restarted since the alarm was raised");
    return {
      isApplied: first?.isApplied ?? false,
      isKnown:
        isComplete && phase() === "current" && !dependsOn("keepsChecksAfterAlarm") && !dependsOn("checksUnusedRanges"),
    };
  }

  /** Returns undefined for a member that follows the others, like this one. */
  #rulesOfPeer(id: bigint, answer: PeerVersion, request: InternalRaftRequest): Rules | undefined {
    if (answer.followsPeers) return undefined;
    const version = parseVersion(answer.server);
    // Earlier releases of this server always apply by their own rules.
    if (!version || answer.isEtcdTs) return OWN_RULES;
    const rules = rulesOf(version);
    return {
      ...rules,
      keepsChecksAfterAlarm: rules.keepsChecksAfterAlarm || this.#deps.state.alarms.startedSinceChange.has(id),
      checksUnusedRanges: rules.checksUnusedRanges || isRequestOf(id, request.header?.id ?? request.id),
    };
  }

  /** Waits until at least one other member has reported its release. The only voter does not wait for its learners. */
  async #peers(): Promise<{ peers: { id: bigint; answer: PeerVersion }[]; isComplete: boolean }> {
    const { env, hasOtherVoters, otherMembers, stop } = this.#deps;
    for (let attempt = 0; ; attempt++) {
      await this.#asking;
      const isStale = env.clock.monotonicMs() - this.#askedAtMs > CLUSTER_VERSION_CHECK_MS;
      if (attempt > 0 || (isStale && otherMembers().some((id) => !this.#versions.has(id)))) await this.#ask();
      const ids = otherMembers();
      const peers = [...this.#versions].flatMap(([id, answer]) => (ids.includes(id) ? [{ id, answer }] : []));
      if (peers.length > 0 || !hasOtherVoters()) return { peers, isComplete: peers.length === ids.length };
      if (attempt === 1) env.logger.warn("waiting for another member to report its release before applying an entry");
      await env.clock.sleep(PUBLISH_RETRY_MS, stop);
    }
  }

  /** Asks all other members, after the requests that are running. */
  #ask(): Promise<void> {
    const { env, otherMembers, transport } = this.#deps;
    if (this.#isAskQueued) return this.#asking;
    this.#isAskQueued = true;
    const askOne = async (id: bigint): Promise<void> => {
      const answer = await transport.memberVersion(id);
      if (answer) this.#versions.set(id, answer);
    };
    this.#asking = this.#asking.then(async () => {
      this.#isAskQueued = false;
      await Promise.allSettled(otherMembers().map(askOne));
      this.#askedAtMs = env.clock.monotonicMs();
    });
    return this.#asking;
  }
}
