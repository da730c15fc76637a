// Makes the member of a host or a pod a voter. Its directory is written from a snapshot, so etcd ignores its --initial-*
// settings, and no setting has to change.
import { type Report, sentence, warning } from "@etcd-ts/cli";
import type { Admission, Mark } from "../../../agent/changes.ts";
import type { MemberStatus, MemberView, View } from "../../../agent/view.ts";
import { judge } from "../../../hosts/obstacles.ts";
import type { Outcome, Session } from "../../../hosts/session.ts";
import { errorsOf, HostError } from "../../../hosts/steps.ts";
import { forgetsLearners } from "../../member/learner-update.ts";
import {
  type Candidate,
  foundsCluster,
  hasOwnWrites,
  type JoinPlan,
  obstaclesToJoin,
  planJoin,
  removalOf,
  sourcesOf,
} from "./plan.ts";
import type { Examined, Joiner, Wording } from "./target.ts";
import { awaitServing, awaitWhileRunning, type Watched } from "../common/stop-start.ts";
import { titleOf } from "../common/quorum.ts";

const UNCHANGED = sentence("This run has changed nothing.");
/** A snapshot is of no use if the leader or the members change while it is taken. */
const SNAPSHOT_ATTEMPTS_MAX = 3;

interface Decision {
  readonly view: View;
  readonly candidate: Candidate;
  readonly plan: JoinPlan;
}

const decide = ({ view, candidate, isNamed }: Examined): Decision => ({
  view,
  candidate,
  plan: planJoin(view, candidate, isNamed),
});

interface Joined {
  readonly id: string;
  readonly removedId?: string | undefined;
  readonly keptDir?: string | undefined;
}

class Join {
  readonly #session: Session;
  readonly #joiner: Joiner;
  #decision: Decision;

  constructor(session: Session, joiner: Joiner, decision: Decision) {
    this.#session = session;
    this.#joiner = joiner;
    this.#decision = decision;
  }

  get #voters(): MemberStatus[] {
    const { view, plan } = this.#decision;
    return sourcesOf(view, plan.old).flatMap(({ status }) => status ?? []);
  }

  #admit(upTo: Admission["upTo"], old = this.#decision.plan.old): Promise<string | null> {
    const { name, peerUrls } = this.#decision.plan;
    const endpoints = this.#voters.map(({ endpoint }) => endpoint);
    const request = { endpoints, oldId: old?.id, name, urls: peerUrls.join(), upTo };
    return this.#joiner.checker.ask(
      "admit",
      `the cluster ${upTo === "addition" ? "has not taken" : "cannot take"} the member ${name}`,
      request,
    );
  }

  /** Returns warnings. @throws HostError */
  async check(): Promise<Report> {
    const { view, candidate, plan } = this.#decision;
    const peers = sourcesOf(view, plan.old);
    const obstacles = [
      ...(await this.#joiner.obstacles(plan, peers)),
      ...obstaclesToJoin({ ...view, members: peers }, candidate),
    ];
    const warnings = judge(obstacles, "join");
    await this.#admit("checks");
    await this.#joiner.requireRoom(this.#voters[0]?.dbSize ?? 0);
    return warnings;
  }

  steps({ stop, start, beforePromotion }: Wording): string[] {
    const { candidate, plan } = this.#decision;
    const { old, name, peerUrls, step } = plan;
    const adding = [
      stop,
      ...(old ? [`remove the member ${titleOf(old)} (${old.id})`] : []),
      `add ${name} at ${peerUrls.join()} as a learner`,
      `copy the cluster's data to ${candidate.dataDir}, keep any old data beside it, and ${start}`,
    ];
    return [...(step === "add" ? adding : []), ...beforePromotion, `promote ${name} when it has caught up`];
  }

  async #saveSnapshot(): Promise<Mark> {
    const joiner = this.#joiner;
    const endpoint = this.#voters[0]?.endpoint ?? "";
    const mark = (): Promise<Mark | null> =>
      joiner.checker.ask("mark", `cannot read the state of ${endpoint}`, { endpoints: [endpoint] });
    for (let attempts = 0; attempts < SNAPSHOT_ATTEMPTS_MAX; attempts++) {
      this.#session.say(sentence(`Copying a snapshot of ${endpoint} to ${this.#decision.candidate.address}`));
      const before = await mark();
      const saved = await joiner.saveSnapshot(endpoint);
      if (saved.code !== 0) throw new HostError("cannot copy a snapshot", errorsOf(saved));
      const after = await mark();
      if (before && after && JSON.stringify({ ...before, index: 0 }) === JSON.stringify({ ...after, index: 0 }))
        return before;
    }
    throw new HostError("the cluster keeps changing its leader or its members", sentence("Run `etcdctl doctor`."));
  }

  #setState(text: string): void {
    this.#session.lastWords = sentence(`${text} To go on, run the same command again.`);
  }

  /** Stops the member, and puts a learner in its place. */
  async #replace(): Promise<Joined> {
    const session = this.#session;
    const joiner = this.#joiner;
    const { address } = this.#decision.candidate;
    // While the question waited, this member may have returned, and another may have failed.
    if (!session.isUnattended) await this.#admit("checks");
    const change = this.#decision.plan.old ? "its old member may be removed" : "a learner may be added";
    this.#setState(`etcd on ${address} may be stopped, and ${change}.`);
    await joiner.stop();
    if (joiner.examineStopped) this.#decision = decide(await joiner.examineStopped());

    const { view, plan } = this.#decision;
    const { old, name, step } = plan;
    if (step !== "add") throw new HostError(`${name} still answers, although etcd on ${address} has stopped`);
    session.say(sentence(`${old ? `Removing the member ${old.id}, and adding` : "Adding"} ${name} as a learner`));
    const id = (await this.#admit("addition")) ?? "";
    this.#setState(`${name} is a learner, and etcd on ${address} is stopped.`);

    const { index, term, members } = await this.#saveSnapshot();
    const keptDir = await joiner.write({ memberId: id, clusterId: view.clusterId, index, term, members });
    session.say(keptDir !== undefined && sentence(`The old data is in ${keptDir}.`));
    return { id, removedId: old?.id, keptDir };
  }

  async run(): Promise<Joined> {
    const joiner = this.#joiner;
    const { candidate, plan } = this.#decision;
    const { old, name, step } = plan;
    const joined = step === "add" ? await this.#replace() : { id: old?.id ?? "" };

    this.#setState(`${name} is a learner, and etcd on ${candidate.address} may run.`);
    const started: Watched = { machine: candidate, id: joined.id, watch: await joiner.start(step === "add") };
    await this.#promote(started);

    this.#session.lastWords = sentence(`${name} is a voter.`);
    await awaitServing(this.#session, joiner.checker, started);
    await joiner.awaitClients?.();
    return joined;
  }

  /** A repeated run would take this member for a voter, and report success. So it must not stay. */
  async #removeFalseVoter(member: MemberView): Promise<never> {
    const session = this.#session;
    const { name } = this.#decision.plan;
    const cause =
      "If its start script runs `member update`, it has no vote, because of a bug in etcd before 3.5.31 and 3.6.12.";
    session.say(sentence(`Removing the member ${member.id} again`));
    session.lastWords = [
      sentence(`${cause} Before you repeat this command, turn that off, and run:`),
      removalOf(member),
    ];
    await this.#admit("removal", member);

    session.lastWords = sentence(`${cause} So it was removed again. Turn that off, and repeat this command.`);
    throw new HostError(`${name} was listed as a voter, but this run has not promoted it`);
  }

  async #promote(started: Watched): Promise<void> {
    const session = this.#session;
    const { checker } = this.#joiner;
    const learner = await awaitServing(session, checker, started);
    const mayBeFalse = [learner.status, ...this.#voters].some((status) => status && forgetsLearners(status.version));
    if (!learner.isLearner && mayBeFalse) await this.#removeFalseVoter(learner);
    await this.#joiner.beforePromotion?.(learner);
    if (!learner.isLearner) return;

    session.say(sentence(`Promoting ${this.#decision.plan.name}`));
    await awaitWhileRunning(session, started, async () => {
      // With authentication, older followers pass the request on without the login, until its time is up.
      const { members, leader } = await checker.view();
      const endpoint = members.find((member) => member.id === leader)?.status?.endpoint;
      if (endpoint === undefined) return "has no leader";
      const request = { endpoints: [endpoint], id: started.id };
      return (await checker.ask("promote", "cannot promote the learner", request)) ? undefined : "has not caught up";
    });
  }
}

export async function joinCluster(session: Session, open: () => Promise<Joiner>): Promise<Outcome> {
  session.lastWords = UNCHANGED;
  const joiner = await open();
  const first = decide(await joiner.examine());
  const decision = first.plan.step === "add" && joiner.examineData ? decide(await joiner.examineData()) : first;
  const { view, candidate, plan } = decision;
  const { address } = candidate;
  const facts = { ...joiner.place, member: plan.name };
  if (plan.step === "nothing") {
    const text = sentence(`${plan.name} on ${address} is a voter of the cluster already, and serves.`);
    return { text, json: { ...facts, id: plan.old?.id, isChanged: false } };
  }

  const wording = await joiner.prepare();
  const join = new Join(session, joiner, decision);
  const doubts = plan.step === "add" && (await join.check());
  const steps = join.steps(wording);
  session.say(
    sentence(`The cluster ${view.clusterId} has the members ${view.members.map(titleOf).join(", ")}.`),
    steps.map((step, i) => sentence(step, { lead: `${i + 1}. ` })),
    wording.warnings.map((text) => warning(text)),
    doubts,
    plan.step === "add" &&
      hasOwnWrites(candidate, sourcesOf(view, plan.old)) &&
      warning(
        `${address} has run as a cluster of its own, up to revision ${candidate.data.revision}. Those writes are not merged, and stay only in its old data.`,
      ),
    foundsCluster(candidate) &&
      warning(
        `the settings on ${address} list no other member, so after the loss of its disk it starts as an empty cluster. Set initial-cluster-state to existing there.`,
      ),
  );
  if (session.isDryRun)
    return { text: [UNCHANGED, await joiner.leftBehind?.()], json: { dryRun: true, ...facts, steps } };
  await session.confirm("Go on?");
  await joiner.requireExclusive();

  const { id, removedId, keptDir } = await join.run();
  const alarms = [...new Set(view.alarms.map(({ alarm }) => alarm))];
  return {
    text: [
      sentence(`${plan.name} on ${address} is a voter, and serves.`),
      alarms.map((alarm) =>
        sentence(`The alarm ${alarm} is still raised. \`etcdctl doctor --hashes\` says whether to disarm it.`),
      ),
    ],
    json: { ...facts, id, isChanged: true, removedId, keptDir },
  };
}
