// Polls all members. Sends three requests to each: a metrics fetch, a Status call and a linearizable read.
import type { Io } from "@etcd-ts/cli";
import { Cluster, Lease, type Member } from "@etcd-ts/client/wire";
import type { Connected, CtlClient } from "../../context.ts";
import { diagnoseAll } from "../../failure/diagnose.ts";
import { errorText, isRefused } from "../../errors.ts";
import { confirmRead } from "../../members/members.ts";
import { fetchOwnPage } from "../../members/member-metrics.ts";
import { metricsUrl } from "../../members/metrics.ts";
import { answeredByText, askForStatus, otherMemberIn } from "../../members/own-answer.ts";
import type { Target } from "../../members/targets.ts";
import { type MemberMetrics, selectMetrics, type Sample } from "./sample.ts";
import type { MemberSamples } from "./report.ts";
import { directUrls } from "../../members/member-urls.ts";

/** Timeout of each request, so that one slow member does not delay the others. */
const ANSWER_TIMEOUT_MS = 2_000;
/** Time window for latencies. Longer than the 30 s interval at which members measure round-trip times. */
const HISTORY_MS = 60_000;
/**
 * Counting leases may be slow: the pause after a count is LEASES_PAUSE_MS or the count's duration times
 * LEASES_PAUSE_FACTOR, whichever is longer.
 */
const LEASES_PAUSE_MS = 10_000;
const LEASES_PAUSE_FACTOR = 100;

interface PolledMember {
  readonly member: Member;
  samples: readonly Sample[];
  outage:
    | { readonly problem: string; readonly isRefused: boolean; readonly isUnchecked?: true; readonly sinceMs: number }
    | undefined;
}

const isSilent = ({ outage }: PolledMember): boolean => outage?.isRefused === false && !outage.isUnchecked;

export class Poller {
  readonly #connected: Connected<CtlClient>;
  readonly #io: Io;
  /** Endpoints by member ID. A member that is added later is reached at its client URL. */
  readonly #endpoints: ReadonlyMap<bigint | undefined, string | undefined>;
  #members: readonly PolledMember[];
  /** Undefined if it is not known. */
  leases: number | undefined;
  #leasesAtMs = 0;

  constructor(io: Io, connected: Connected<CtlClient>, targets: readonly Target[]) {
    this.#io = io;
    this.#connected = connected;
    this.#endpoints = new Map(targets.map(({ member, endpoint }) => [member?.id, endpoint]));
    this.#members = targets.flatMap(({ member }) => (member ? { member, samples: [], outage: undefined } : []));
  }

  /** Takes one sample of each member. */
  async poll(): Promise<readonly MemberSamples[]> {
    await this.#updateMembers();
    // Each step runs on all members concurrently, so that their log indexes are read at about the same time.
    const metrics = await Promise.all(this.#members.map((each) => this.#metrics(each)));
    const atMs = this.#io.now();
    const answers = await Promise.all(
      this.#members.map((each, i) => (metrics[i] === "unreachable" ? undefined : this.#status(each))),
    );
    const statuses = answers.map((answer) => (typeof answer === "string" ? undefined : answer));
    const reads = await Promise.all(this.#members.map((each, i) => statuses[i] && this.#timeRead(each)));
    const problems = await Promise.all(
      this.#members.map((each, i) => (answers[i] || isSilent(each) ? undefined : this.#problem(each))),
    );
    for (const [i, each] of this.#members.entries()) {
      const [status, page] = [statuses[i], metrics[i]];
      if (!status) {
        const answer = answers[i];
        if (typeof answer === "string") each.outage = { problem: answer, isRefused: true, sinceMs: atMs };
        else if (!isSilent(each)) each.outage = { problem: problems[i] ?? "", isRefused: false, sinceMs: atMs };
        continue;
      }
      const other = otherMemberIn(status, each.member.id);
      if (other !== undefined) {
        each.outage = { problem: answeredByText(other), isRefused: false, isUnchecked: true, sinceMs: atMs };
        continue;
      }
      each.outage = undefined;
      const sample = { atMs, status, readMs: reads[i], metrics: page === "unreachable" ? undefined : page };
      const hasRestarted = each.samples.at(-1)?.metrics?.startedAt !== sample.metrics?.startedAt;
      each.samples = [...(hasRestarted ? [] : each.samples.filter((old) => old.atMs > atMs - HISTORY_MS)), sample];
    }
    await this.#countLeases();
    return this.#members.map(({ member, samples, outage }) => ({
      id: member.id,
      name: member.name || "(not started)",
      isLearner: member.isLearner,
      samples,
      outage: outage && {
        problem: outage.problem,
        isRefused: outage.isRefused,
        isUnchecked: outage.isUnchecked,
        forMs: atMs - outage.sinceMs,
      },
    }));
  }

  async #updateMembers(): Promise<void> {
    const { client } = this.#connected;
    const options = { timeoutMs: ANSWER_TIMEOUT_MS };
    const list = await client.call(Cluster.methods.memberList, { linearizable: false }, options).catch(() => undefined);
    if (!list) return;
    this.#members = list.members
      .toSorted((a, b) => (a.name < b.name ? -1 : 1))
      .map((member) => {
        const known = this.#members.find((each) => each.member.id === member.id);
        return { samples: [], outage: undefined, ...known, member };
      });
  }

  #endpoint({ member }: PolledMember): string | undefined {
    const members = this.#members.map((each) => each.member);
    return this.#endpoints.get(member.id) ?? directUrls(member, members)[0];
  }

  /** Returns undefined if the member can be reached but serves no metrics at its endpoint. */
  async #metrics(each: PolledMember): Promise<MemberMetrics | "unreachable" | undefined> {
    const endpoint = this.#endpoint(each);
    if (endpoint === undefined) return "unreachable";
    // A search for its page would fetch many pages at each poll.
    if (each.outage?.isUnchecked) return undefined;
    const { tls } = this.#connected;
    try {
      const page = await fetchOwnPage({ tls, timeoutMs: ANSWER_TIMEOUT_MS }, each.member.id, metricsUrl(endpoint, tls));
      return selectMetrics(page.metrics);
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      return code === "ECONNREFUSED" || message === "timeout" ? "unreachable" : undefined;
    }
  }

  /** Returns the error's text if the member refuses the user, and undefined if it does not answer. */
  #status(each: PolledMember) {
    const connection = { client: this.#connected.client, timeoutMs: ANSWER_TIMEOUT_MS };
    return askForStatus(connection, each.member.id, this.#endpoint(each)).catch((error: unknown) =>
      isRefused(error) ? errorText(error) : undefined,
    );
  }

  async #problem(each: PolledMember): Promise<string> {
    const endpoint = this.#endpoint(each);
    if (endpoint === undefined) return "it has no client URL";
    const [finding] = await diagnoseAll([endpoint], this.#connected.tls);
    return finding?.problem ?? "no answer in time";
  }

  #timeRead(each: PolledMember): Promise<number | undefined> | undefined {
    // A learner serves no linearizable reads.
    if (each.member.isLearner) return undefined;
    const options = { timeoutMs: ANSWER_TIMEOUT_MS, endpoint: this.#endpoint(each) };
    const startMs = this.#io.now();
    return confirmRead(this.#connected.client, options).then(
      (read) => (otherMemberIn(read, each.member.id) ? undefined : this.#io.now() - startMs),
      () => undefined,
    );
  }

  async #countLeases(): Promise<void> {
    const startMs = this.#io.now();
    if (startMs < this.#leasesAtMs) return;
    const options = { timeoutMs: ANSWER_TIMEOUT_MS };
    const list = await this.#connected.client.call(Lease.methods.leaseLeases, {}, options).catch(() => undefined);
    this.leases = list?.leases.length;
    const endMs = this.#io.now();
    this.#leasesAtMs = endMs + Math.max(LEASES_PAUSE_MS, (endMs - startMs) * LEASES_PAUSE_FACTOR);
  }
}
