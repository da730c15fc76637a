// Makes the member of a host or a pod a voter. Its directory is written from a snapshot, so etcd ignores its --initial-*
// settings, and no setting has to change.
import { type Report, sentence, warning } from "@etcd-ts/cli";
import type { Admission, RaftPosition } from "../../../agent/changes.ts";
import type { MemberStatus, MemberView, View } from "../../../agent/view.ts";
import { checkObstacles } from "../../../hosts/obstacles.ts";
import type { Outcome, Session } from "../../../hosts/session.ts";
import { errorsOf, HostError } from "../../../hosts/steps.ts";
import { forgetsLearners } from "../../member/learner-update.ts";
import {
  type Candidate,
  wouldBootstrapAlone,
  hasOwnWrites,
  type JoinPlan,
  obstaclesToJoin,
  planJoin,
  removalOf,
  sourcesOf,
} from "./plan.ts";
import type { Examined, JoinTarget, StepTexts } from "./target.ts";
import { awaitServing, awaitWhileRunning, type Watched } from "../common/stop-start.ts";
import { mayBeElecting, SETTLE_WAIT_MS, knowsLeader, titleOf } from "../common/quorum.ts";

const UNCHANGED = sentence("Nothing was changed.");
/** A snapshot is of no use if the leader or the members change while it is taken. */
const SNAPSHOT_ATTEMPTS_MAX = 3;

interface Decision {
  readonly view: View;
  readonly candidate: Candidate;
  readonly plan: JoinPlan;
  readonly trusted: Examined["trusted"];
}

const decide = ({ view, candidate, ...choices }: Examined): Decision => ({
  view,
  candidate,
  plan: planJoin(view, candidate, choices),
  trusted: choices.trusted,
});

/** The member that is to be replaced may have led until a moment ago. */
const afterElection = (session: Session, examine: () => Promise<Examined>): Promise<Examined> =>
  session.wait(examine, ({ view }) => mayBeElecting(view) && "a leader", { timeoutMs: SETTLE_WAIT_MS });

interface Joined {
  readonly id: string;
  readonly removedId?: string | undefined;
  readonly keptDir?: string | undefined;
}

class Join {
  readonly #session: Session;
  readonly #target: JoinTarget;
  #decision: Decision;

  constructor(session: Session, target: JoinTarget, decision: Decision) {
    this.#session = session;
    this.#target = target;
    this.#decision = decision;
  }

  get #voters(): MemberStatus[] {
    const { view, plan, trusted } = this.#decision;
    return sourcesOf(view, plan.old, trusted).flatMap(({ status }) => status ?? []);
  }

  #admit(upTo: Admission["upTo"], old = this.#decision.plan.old): Promise<string | null> {
    const { name, peerUrls } = this.#decision.plan;
    const endpoints = this.#voters.map(({ endpoint }) => endpoint);
    const request = { endpoints, oldId: old?.id, name, urls: peerUrls.join(), upTo };
    return this.#target.access.ask(
      "admit",
      `the cluster ${upTo === "addition" ? "has not added" : "cannot add"} the member ${name}`,
      request,
    );
  }

  /** Returns warnings. @throws HostError */
  async check(options: { readonly dropsV2?: boolean } = {}): Promise<Report> {
    const { view, candidate, plan } = this.#decision;
    const peers = sourcesOf(view, plan.old);
    const obstacles = [
      ...(await this.#target.obstacles(plan, peers)),
      ...obstaclesToJoin({ ...view, members: peers }, candidate, options),
    ];
    const warnings = checkObstacles(obstacles, "join");
    await this.#admit("checks");
    await this.#target.requireFreeSpace(this.#voters[0]?.dbSize ?? 0);
    return warnings;
  }

  steps({ stop, start, beforePromotion }: StepTexts): string[] {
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

  async #saveSnapshot(): Promise<RaftPosition> {
    const target = this.#target;
    const endpoint = this.#voters[0]?.endpoint ?? "";
    const raftPosition = (): Promise<RaftPosition | null> =>
      target.access.ask("raftPosition", `cannot read the state of ${endpoint}`, { endpoints: [endpoint] });
    for (let attempts = 0; attempts < SNAPSHOT_ATTEMPTS_MAX; attempts++) {
      this.#session.say(sentence(`Copying a snapshot of ${endpoint} to ${this.#decision.candidate.address}`));
      const before = await raftPosition();
      const saved = await target.saveSnapshot(endpoint);
      if (saved.code !== 0) throw new HostError("cannot copy a snapshot", errorsOf(saved));
      const after = await raftPosition();
      if (before && after && JSON.stringify({ ...before, index: 0 }) === JSON.stringify({ ...after, index: 0 }))
        return before;
    }
    throw new HostError("the cluster keeps changing its leader or its members", sentence("Run `etcdctl doctor`."));
  }

  #setState(text: string): void {
    this.#session.stateOnFailure = sentence(`${text} To resume, run the same command again.`);
  }

  /** Stops the member, and puts a learner in its place. */
  async #replace(): Promise<Joined> {
    const session = this.#session;
    const target = this.#target;
    const { address } = this.#decision.candidate;
    // While the prompt waited, this member may have returned, and another may have failed.
    if (!session.isUnattended) await this.#admit("checks");
    const change = this.#decision.plan.old ? "its old member may be removed" : "a learner may be added";
    this.#setState(`etcd on ${address} may be stopped, and ${change}.`);
    await target.stop();
    if (target.examineStopped) this.#decision = decide(await target.examineStopped());

    const { view, plan } = this.#decision;
    const { old, name, step } = plan;
    const isOldLeft =
      old &&
      knowsLeader(old) &&
      (await target.access.view()).members.some((each) => each.id === old.id && knowsLeader(each));
    if (step !== "add" || isOldLeft)
      throw new HostError(`${name} still answers, although etcd on ${address} has stopped`);
    session.say(sentence(`${old ? `Removing the member ${old.id}, and adding` : "Adding"} ${name} as a learner`));
    const id = (await this.#admit("addition")) ?? "";
    this.#setState(`${name} is a learner, and etcd on ${address} is stopped.`);

    const { index, term, members } = await this.#saveSnapshot();
    const keptDir = await target.write({ memberId: id, clusterId: view.clusterId, index, term, members });
    session.say(keptDir !== undefined && sentence(`The old data is in ${keptDir}.`));
    return { id, removedId: old?.id, keptDir };
  }

  async run(): Promise<Joined> {
    const target = this.#target;
    const { candidate, plan } = this.#decision;
    const { old, name, step } = plan;
    const joined = step === "add" ? await this.#replace() : { id: old?.id ?? "" };

    this.#setState(`${name} is a learner, and etcd on ${candidate.address} may run.`);
    const started: Watched = { machine: candidate, id: joined.id, watch: await target.start(step === "add") };
    await this.#promote(started);

    this.#session.stateOnFailure = sentence(`${name} is a voter.`);
    await awaitServing(this.#session, target.access, started);
    this.#session.say(await target.finish?.());
    return joined;
  }

  /** A repeated run would take this member for a voter, and report success. So it must not stay. */
  async #removeFalseVoter(member: MemberView): Promise<never> {
    const session = this.#session;
    const { name } = this.#decision.plan;
    const cause =
      "If its start script runs `member update`, it has no vote, because of a bug in etcd before 3.5.31 and 3.6.12.";
    session.say(sentence(`Removing the member ${member.id} again`));
    session.stateOnFailure = [
      sentence(`${cause} Before you repeat this command, turn that off, and run:`),
      removalOf(member),
    ];
    await this.#admit("removal", member);

    session.stateOnFailure = sentence(`${cause} So it was removed again. Turn that off, and repeat this command.`);
    throw new HostError(`${name} was listed as a voter, but this run has not promoted it`);
  }

  async #promote(started: Watched): Promise<void> {
    const session = this.#session;
    const { access } = this.#target;
    const learner = await awaitServing(session, access, started);
    const mayBeFalse = [learner.status, ...this.#voters].some((status) => status && forgetsLearners(status.version));
    if (!learner.isLearner && mayBeFalse) await this.#removeFalseVoter(learner);
    await this.#target.beforePromotion?.(learner);
    if (!learner.isLearner) return;

    session.say(sentence(`Promoting ${this.#decision.plan.name}`));
    await awaitWhileRunning(session, started, async () => {
      // With authentication, older followers pass the request on without the login, until its time is up.
      const { members, leader } = await access.view();
      const endpoint = members.find((member) => member.id === leader)?.status?.endpoint;
      if (endpoint === undefined) return "has no leader";
      const request = { endpoints: [endpoint], id: started.id };
      return (await access.ask("promote", "cannot promote the learner", request)) ? undefined : "has not caught up";
    });
  }
}

/** Joins a host as a step of a recovery, which has asked already. Returns the directory with its old data. */
export async function joinRecovered(session: Session, target: JoinTarget): Promise<string | undefined> {
  const decision = decide(await afterElection(session, () => target.examine()));
  if (decision.plan.step === "nothing") return void (await target.finish?.());

  const join = new Join(session, target, decision);
  session.say(decision.plan.step === "add" && (await join.check({ dropsV2: true })));
  await target.requireExclusive();
  return (await join.run()).keptDir;
}

export async function joinCluster(session: Session, open: () => Promise<JoinTarget>): Promise<Outcome> {
  session.stateOnFailure = UNCHANGED;
  const target = await open();
  const examined = await afterElection(session, () => target.examine());
  const listed = decide(examined);
  const first =
    listed.plan.step === "nothing" && target.examineVote ? decide(await target.examineVote(examined)) : listed;
  const decision = first.plan.step === "add" && target.examineData ? decide(await target.examineData()) : first;
  const { view, candidate, plan } = decision;
  const { address } = candidate;
  const facts = { ...target.place, member: plan.name };
  const alarms = [...new Set(view.alarms.map(({ alarm }) => alarm))].map((alarm) =>
    sentence(`The alarm ${alarm} is still raised. \`etcdctl doctor --hashes\` says whether to disarm it.`),
  );
  if (plan.step === "nothing") {
    if (!session.isDryRun) session.say(await target.finish?.());
    const text = [sentence(`${plan.name} on ${address} is a healthy voter already.`), alarms];
    return { text, json: { ...facts, id: plan.old?.id, isChanged: false } };
  }

  const wording = await target.prepare();
  const join = new Join(session, target, decision);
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
    wouldBootstrapAlone(candidate) &&
      warning(
        `the settings on ${address} list no other member, so after the loss of its disk it starts as an empty cluster. Set initial-cluster-state to existing there.`,
      ),
  );
  if (session.isDryRun)
    return { text: [UNCHANGED, await target.leftBehind?.()], json: { dryRun: true, ...facts, steps } };
  await session.confirm("Continue?");
  await target.requireExclusive();

  const { id, removedId, keptDir } = await join.run();
  await target.awaitDependents?.();
  return {
    text: [sentence(`${plan.name} on ${address} is a healthy voter.`), alarms],
    json: { ...facts, id, isChanged: true, removedId, keptDir },
  };
}
