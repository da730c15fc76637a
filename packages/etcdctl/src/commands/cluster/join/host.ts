// How `cluster join` examines, stops, fills and starts the member of a host.
import { type Report, sentence } from "@etcd-ts/cli";
import { JOIN_ARGUMENT, type JoinRequest, type ReplacedAnswer } from "@etcd-ts/cli/operations";
import { peersIn } from "../../../members/etcd-flags.ts";
import { askHost } from "../../../agent/ask.ts";
import type { MemberView } from "../../../agent/view.ts";
import { etcdUrlsInKubernetes } from "../../../hosts/api-server.ts";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { settingsWarnings } from "../../../hosts/examine.ts";
import { answerOf, type Result } from "../../../hosts/execute.ts";
import { chownNewDirectories, type Machine } from "../../../hosts/machine.ts";
import { editedUnit, failedHandshakes, obstaclesInFiles } from "../../../hosts/next-start.ts";
import { checkObstacles, type Obstacle } from "../../../hosts/obstacles.ts";
import { requireFreeSpace } from "../../../hosts/free-space.ts";
import type { StartWatch } from "../../../hosts/runner.ts";
import type { Session } from "../../../hosts/session.ts";
import { errorsOf, HostError } from "../../../hosts/steps.ts";
import { namesOf, startUnits } from "../../../hosts/systemd.ts";
import { peerTlsOf } from "../../../hosts/tls-check.ts";
import type { JoinPlan } from "./plan.ts";
import type { Examined, JoinTarget, NewMember, StepTexts } from "./target.ts";
import { connectHosts, type HostOptions } from "../common/connect.ts";
import { awaitDependents, stopMember, type RestartTarget, restartTargetOf, unitsOf } from "../common/stop-start.ts";
import { requireKubectl } from "../common/preflight.ts";
import { idOf } from "../common/members.ts";
import { liftBlocks } from "../job/blocks.ts";
import { endAfterJoin } from "../job/end.ts";
import { type JobRecord, readRecord, saveRecord } from "../job/record.ts";
import { COPY, removeCopy, WORK } from "../job/snapshot-copy.ts";
import { areOtherMembers, isUnfinished, judgeJob } from "../job/state.ts";

type JoinOptions = HostOptions & { readonly replaces: boolean };

export class HostTarget implements JoinTarget {
  readonly access: ClusterAccess;
  readonly place: JoinTarget["place"];
  readonly #session: Session;
  readonly #machine: Machine;
  readonly #options: JoinOptions | undefined;
  #target: RestartTarget;
  #record: JobRecord | undefined;

  /**
   * @param access must have no other host
   * @param options undefined for a step of a recovery, which ends its job itself
   */
  constructor(session: Session, machine: Machine, access: ClusterAccess, options?: JoinOptions) {
    this.#session = session;
    this.#machine = machine;
    this.#options = options;
    this.#target = { machine, dependents: [] };
    this.access = access;
    this.place = { host: machine.address, dataDir: machine.dataDir, unit: machine.runner.unit.name };
  }

  static async open(session: Session, options: JoinOptions): Promise<HostTarget> {
    const { machines, access } = await connectHosts(session, options);
    return new HostTarget(session, machines[0] as Machine, access, options);
  }

  /** Without endpoints, the others are those that the host's data, its peers or Kubernetes know. */
  async examine(): Promise<Examined> {
    const { access } = this;
    const machine = this.#machine;
    const { data, settings } = machine;
    const replaces = this.#options?.replaces ?? false;
    this.#record = await readRecord(machine);
    if (replaces && access.hasGivenEndpoints) access.restrictTo();
    if (!access.hasGivenEndpoints) {
      const peerUrls = peersIn(settings.flag("initial-cluster")).map(({ url }) => url);
      const as = peerTlsOf(settings);
      access.addEndpoints(data.members.flatMap(({ clientURLs }) => clientURLs));
      access.addEndpoints(await askHost(machine, "clientUrls", { urls: peerUrls, as }));
      if (new Set(peerUrls).size <= 1) access.addEndpoints(await etcdUrlsInKubernetes(this.#session, machine));
    }
    const apart = data.isRunning ? idOf(machine) : undefined;
    await access.chooseRoute({ apart });
    const view = await access.view({ apart, withMetrics: true });
    // Another cluster may answer at the URLs of members that are down. The endpoints say which one is meant.
    const endpoints = access.endpoints.split(",");
    const foreignMembers = view.foreignMembers.filter(
      ({ id, endpoint }) => !access.isRestricted || id === apart || endpoints.includes(endpoint),
    );
    const trusted = replaces ? endpoints : [];
    return {
      view: { ...view, foreignMembers },
      candidate: machine,
      isNamed: access.hasGivenEndpoints,
      replaces,
      trusted,
    };
  }

  async prepare(): Promise<StepTexts> {
    const machine = this.#machine;
    const { unit, title } = machine.runner;
    checkObstacles(editedUnit(machine), "join");
    requireKubectl([machine]);
    this.#target = await restartTargetOf(machine);
    return {
      stop: `stop ${[title, ...namesOf(this.#target.dependents)].join(", ")} on ${machine.address}`,
      start: `start ${unit.name}`,
      beforePromotion: unit.isEnabled ? [] : [`enable ${unit.name}`],
      warnings: settingsWarnings(machine),
    };
  }

  async obstacles({ peerUrls }: JoinPlan, peers: readonly MemberView[]): Promise<Obstacle[]> {
    const machine = this.#machine;
    const job = await judgeJob([{ machine, record: this.#record }]);
    // A host that was lost during a restore may return to a cluster that has been restored without it.
    const { members } = machine.data;
    const isLeftBehind = this.#record?.isBlocked && (members.length === 0 || areOtherMembers(members, peers));
    if (isUnfinished(job) && job.command === "restore" && !isLeftBehind) {
      const advice = sentence("`etcdctl cluster doctor` on all hosts says how to end it.");
      throw new HostError(`a restore is unfinished on ${machine.address}`, advice);
    }

    const inFiles = await obstaclesInFiles([{ machine, peerUrls }]);
    return inFiles.length > 0 ? inFiles : failedHandshakes(machine, peers);
  }

  async requireFreeSpace(bytes: number): Promise<void> {
    const { host } = this.#machine;
    this.#session.atEnd(() => removeCopy(host));
    await requireFreeSpace(host, WORK, { title: "the snapshot's copy", bytes });
  }

  async requireExclusive(): Promise<void> {
    this.#session.requireLocks(this.#machine.address);
  }

  stop(): Promise<void> {
    return stopMember(this.#session, this.#machine);
  }

  saveSnapshot(endpoint: string): Promise<Result> {
    return this.access.saveSnapshot(endpoint, this.#machine, COPY);
  }

  async write(member: NewMember): Promise<string | undefined> {
    const { address, host, tools, dataDir, walDir = "" } = this.#machine;
    const request: JoinRequest = { ...member, snapshot: COPY, dataDir, walDir };
    await chownNewDirectories(this.#machine, walDir);
    const result = await host.run(["flock", WORK, ...tools.etcdutl, JOIN_ARGUMENT, JSON.stringify(request)]);
    const answer = result.code === 0 ? answerOf<ReplacedAnswer>(result) : undefined;
    if (!answer) throw new HostError(`cannot write the member on ${address}`, errorsOf(result));
    await removeCopy(host);
    return answer.keptDir;
  }

  async start(isStopped: boolean): Promise<StartWatch> {
    const { address, host, runner } = this.#machine;
    const record = this.#record;
    const earlier = record?.isBlocked ? record.units.restarted : [];
    const units = [...new Set([...unitsOf(this.#target), ...earlier])];
    const watch = await runner.watchStart(host);
    this.#session.say(isStopped && sentence(`Starting ${units.join(", ")} on ${address}`));
    await this.#unblock(() => startUnits(host, units));
    return watch;
  }

  /** The record says that etcd is blocked until the units that were stopped with it have been started. */
  async #unblock(start?: () => Promise<void>): Promise<void> {
    const record = this.#record && { ...this.#record, isBlocked: false };
    await liftBlocks(this.#machine, record);
    await start?.();
    if (record) await saveRecord(this.#machine, record);
    this.#record = record;
  }

  async finish(): Promise<Report> {
    if (this.#record?.isBlocked) await this.#unblock();
    const record = this.#record;
    return record && this.#options && endAfterJoin(this.#session, this.#options, { machine: this.#machine, record });
  }

  async beforePromotion(learner: MemberView): Promise<void> {
    const { host, runner, settings } = this.#machine;
    // It gets the log over its own connections, and so catches up even if no member can dial it.
    const advice = `Correct ${settings.originOf("initial-advertise-peer-urls")}, and stop etcd there.`;
    checkObstacles(await failedHandshakes(this.#machine, [learner]), "promotion", sentence(advice));

    if (!runner.unit.isEnabled)
      await host.must(["systemctl", "enable", "--", runner.unit.name], `cannot enable ${runner.unit.name}`);
  }

  awaitDependents(): Promise<void> {
    return awaitDependents(this.#session, this.#target);
  }
}
