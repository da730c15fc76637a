// How `cluster join` examines, stops, fills and starts the member of a host.
import { JOIN_ARGUMENT, type JoinRequest, type ReplacedAnswer, sentence } from "@etcd-ts/cli";
import { peersIn } from "../../../members/etcd-flags.ts";
import { askHost } from "../../../agent/ask.ts";
import type { MemberView } from "../../../agent/view.ts";
import { etcdUrlsInKubernetes } from "../../../hosts/api-server.ts";
import type { Checker } from "../../../hosts/checker.ts";
import { warningsAbout } from "../../../hosts/examine.ts";
import { answerOf, type Result } from "../../../hosts/execute.ts";
import { giveNewDisks, type Machine } from "../../../hosts/machine.ts";
import { editedUnit, failedHandshakes, obstaclesInFiles } from "../../../hosts/next-start.ts";
import { judge, type Obstacle } from "../../../hosts/obstacles.ts";
import { makeRoom } from "../../../hosts/room.ts";
import type { StartWatch } from "../../../hosts/runner.ts";
import type { Session } from "../../../hosts/session.ts";
import { errorsOf, HostError } from "../../../hosts/steps.ts";
import { namesOf, startUnits } from "../../../hosts/systemd.ts";
import { peerTlsOf } from "../../../hosts/tls-check.ts";
import type { JoinPlan } from "./plan.ts";
import type { Examined, Joiner, NewMember, Wording } from "./target.ts";
import { openSite, type SiteOptions } from "../common/connect.ts";
import { awaitClients, stopMember, type Turn, turnOf, unitsOf } from "../common/stop-start.ts";
import { requireKubectl } from "../common/preflight.ts";
import { idOf } from "../common/members.ts";
import { COPY, readKept, removeCopy, WORK } from "../common/state-files.ts";

export class HostJoiner implements Joiner {
  readonly checker: Checker;
  readonly place: Joiner["place"];
  readonly #session: Session;
  readonly #machine: Machine;
  #turn: Turn;

  private constructor(session: Session, machine: Machine, checker: Checker) {
    this.#session = session;
    this.#machine = machine;
    this.#turn = { machine, dependents: [] };
    this.checker = checker;
    this.place = { host: machine.address, dataDir: machine.dataDir, unit: machine.runner.unit.name };
  }

  static async open(session: Session, options: SiteOptions): Promise<HostJoiner> {
    const { machines, checker } = await openSite(session, options);
    return new HostJoiner(session, machines[0] as Machine, checker);
  }

  /** Without endpoints, the others are those that the host's data, its peers or Kubernetes know. */
  async examine(): Promise<Examined> {
    const { checker } = this;
    const machine = this.#machine;
    const { data, settings } = machine;
    if (!checker.hasGivenEndpoints) {
      const peerUrls = peersIn(settings.flag("initial-cluster")).map(({ url }) => url);
      const as = peerTlsOf(settings);
      checker.addEndpoints(data.members.flatMap(({ clientURLs }) => clientURLs));
      checker.addEndpoints(await askHost(machine, "clientUrls", { urls: peerUrls, as }));
      if (new Set(peerUrls).size <= 1) checker.addEndpoints(await etcdUrlsInKubernetes(this.#session, machine));
    }
    const apart = data.isRunning ? idOf(machine) : undefined;
    await checker.settle({ apart });
    const view = await checker.view({ apart, withMetrics: true });
    return { view, candidate: machine, isNamed: checker.hasGivenEndpoints };
  }

  async prepare(): Promise<Wording> {
    const machine = this.#machine;
    const { unit, title } = machine.runner;
    judge(editedUnit(machine), "join");
    requireKubectl([machine]);
    this.#turn = await turnOf(machine);
    return {
      stop: `stop ${[title, ...namesOf(this.#turn.dependents)].join(", ")} on ${machine.address}`,
      start: `start ${unit.name}`,
      beforePromotion: unit.isEnabled ? [] : [`enable ${unit.name}`],
      warnings: warningsAbout(machine).filter((text) => !text.includes("is not enabled")),
    };
  }

  async obstacles({ peerUrls }: JoinPlan, peers: readonly MemberView[]): Promise<Obstacle[]> {
    const machine = this.#machine;
    if (await readKept(machine.host))
      throw new HostError(`a restore has left its plan on ${machine.address}`, sentence("Finish that restore first."));

    const inFiles = await obstaclesInFiles([{ machine, peerUrls }]);
    return inFiles.length > 0 ? inFiles : failedHandshakes(machine, peers);
  }

  async requireRoom(bytes: number): Promise<void> {
    const { host } = this.#machine;
    this.#session.atEnd(() => removeCopy(host));
    await makeRoom(host, WORK, { title: "the snapshot's copy", bytes });
  }

  async requireExclusive(): Promise<void> {
    this.#session.requireLocks();
  }

  stop(): Promise<void> {
    return stopMember(this.#session, this.#machine);
  }

  saveSnapshot(endpoint: string): Promise<Result> {
    return this.checker.store(["snapshot", "save", "-", `--endpoints=${endpoint}`], this.#machine, COPY);
  }

  async write(member: NewMember): Promise<string | undefined> {
    const { address, host, tools, dataDir, walDir = "" } = this.#machine;
    const request: JoinRequest = { ...member, snapshot: COPY, dataDir, walDir };
    await giveNewDisks(this.#machine, walDir);
    const result = await host.run(["flock", WORK, ...tools.etcdutl, JOIN_ARGUMENT, JSON.stringify(request)]);
    const answer = result.code === 0 ? answerOf<ReplacedAnswer>(result) : undefined;
    if (!answer) throw new HostError(`cannot write the member on ${address}`, errorsOf(result));
    await removeCopy(host);
    return answer.keptDir;
  }

  async start(isStopped: boolean): Promise<StartWatch> {
    const { address, host, runner } = this.#machine;
    const units = unitsOf(this.#turn);
    const watch = await runner.watchStart(host);
    this.#session.say(isStopped && sentence(`Starting ${units.join(", ")} on ${address}`));
    await startUnits(host, units);
    return watch;
  }

  async beforePromotion(learner: MemberView): Promise<void> {
    const { host, runner, settings } = this.#machine;
    // It gets the log over its own connections, and so catches up even if no member can dial it.
    const advice = `Correct ${settings.originOf("initial-advertise-peer-urls")}, and stop etcd there.`;
    judge(await failedHandshakes(this.#machine, [learner]), "promotion", sentence(advice));

    if (!runner.unit.isEnabled)
      await host.must(["systemctl", "enable", "--", runner.unit.name], `cannot enable ${runner.unit.name}`);
  }

  awaitClients(): Promise<void> {
    return awaitClients(this.#session, this.#turn);
  }
}
