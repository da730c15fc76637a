// A rolling restart: stops one member at a time, does a job on its host, and continues when the member is healthy.
import { commandLine, EMPTY_REVISION, type Report, sentence, warning } from "@etcd-ts/cli";
import type { Json } from "../../../go/json.ts";
import type { MemberView, View } from "../../../agent/view.ts";
import { reexamine, warningsAbout } from "../../../hosts/examine.ts";
import { isStopped, type Machine } from "../../../hosts/machine.ts";
import type { StartWatch } from "../../../hosts/runner.ts";
import type { Outcome, Session } from "../../../hosts/session.ts";
import { HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import { namesOf, reloadIfChanged } from "../../../hosts/systemd.ts";
import {
  awaitDependents,
  awaitServing,
  startAgain,
  type Started,
  startLines,
  stopMember,
  type RestartTarget,
  restartTargetOf,
  unitsOf,
} from "../common/stop-start.ts";
import type { Inventory, HostOptions } from "../common/connect.ts";
import { inOrder, nextTarget, requireMembers, requireSameMembers } from "./checks.ts";
import { requireKubectl } from "../common/preflight.ts";
import { idOf, memberOf } from "../common/members.ts";
import { haveUnknownLinks, SETTLE_WAIT_MS, knowsLeader, titleOf, VOTERS_MIN, votersOf } from "../common/quorum.ts";
import { NO_START, prepareStart, requireSameData, type StartPlan } from "./start.ts";

export const UNCHANGED = sentence("No member was stopped.");

export interface RollingOptions extends HostOptions {
  readonly pauseMs: number;
}

export interface Job<Work> {
  /** Continues "The member is". */
  readonly participle: string;
  /** What the job stops beyond etcd, for the plan and the question. */
  readonly notice?: string;
  /** How to do the job without a stop. */
  readonly otherWay?: Report;
  /** Makes the job's own checks before the question. */
  require?(view: View): Promise<void>;
  /** Checks the next start, for all before the question, and again before each stop. Returns warnings. */
  beforeStop(view: View, machines: readonly Machine[]): Promise<Report>;
  /** Returns what the plan says below a host. */
  describe?(machine: Machine, member: MemberView | undefined): Report;
  /** Returns the machine as it is afterwards, too. @param view from before the stop */
  whileStopped(machine: Machine, view: View): Promise<{ work: Work; machine: Machine }>;
  /** A job that may have changed half of a host must not start its member. */
  readonly afterFailure: "start" | "leave stopped";
  /** Returns the result for a member that is healthy again. */
  conclude(
    work: Work,
    now: { machine: Machine; before: MemberView | undefined; after: MemberView },
  ): Promise<{ text: Report; json: Readonly<Record<string, Json>> }>;
  /** Returns what the last line adds. */
  remark?(): string;
}

interface Restarted<Work> extends Started {
  readonly work: Work;
  readonly before: MemberView | undefined;
}

const hostJson = ({ machine, dependents }: RestartTarget) => ({
  host: machine.address,
  member: machine.data.member?.name,
  dataDir: machine.dataDir,
  unit: machine.runner.unit.name,
  restartedUnits: namesOf(dependents),
});

const hasLeaderWithKeys = ({ members, leader }: View): boolean =>
  members.some(({ id, status }) => id === leader && (status?.revision ?? 0) > EMPTY_REVISION);

/** A host is examined anew at each turn. */
const isAmong = (machines: readonly Machine[], { text }: Machine): boolean =>
  machines.some((each) => each.text === text);

/** Members that all run and have no leader may be in an election, which is no reason to stop them together. */
export function firstView(session: Session, { machines, access }: Inventory): Promise<View> {
  requireKubectl(machines);
  const mayElect = ({ leader, members }: View): boolean =>
    leader === undefined && members.length > 0 && machines.every(({ data }) => data.isRunning);
  const look = () => access.view({ withMetrics: true });
  return session.wait(look, (view) => mayElect(view) && "a leader", { timeoutMs: SETTLE_WAIT_MS });
}

export class Rolling<Work> {
  readonly #session: Session;
  #inventory: Inventory;
  readonly #job: Job<Work>;
  readonly #options: RollingOptions;
  #start = NO_START;
  /** By address: the state of each host that this run has touched. */
  readonly #states = new Map<string, Report>();
  readonly #done = new Map<string, ReturnType<typeof hostJson>>();
  #members: readonly Pick<MemberView, "id" | "name">[] = [];

  constructor(session: Session, inventory: Inventory, job: Job<Work>, options: RollingOptions) {
    this.#session = session;
    this.#inventory = inventory;
    this.#job = job;
    this.#options = options;
  }

  /** @param start how the members that are down start, before any other one stops */
  async run(first: View, start: StartPlan = NO_START): Promise<Outcome> {
    const session = this.#session;
    const { machines, access } = this.#inventory;
    this.#start = start;
    this.#inventory = { machines: machines.filter((machine) => !isAmong(start.leftStopped, machine)), access };
    // Members that have lost their data may have answered, as a cluster with the same IDs.
    const { view, targets } = await this.#plan(
      start.leftStopped.length > 0 ? { ...first, members: [], leader: undefined } : first,
    );
    if (session.isDryRun) return { text: UNCHANGED, json: { dryRun: true, hosts: targets.map(hostJson) } };
    const voters = votersOf(view);
    const stopsVoter = targets.some(({ machine }) =>
      voters.some((each) => each.id === idOf(machine) && knowsLeader(each)),
    );
    const outage = `With ${voters.length === 1 ? "one voter" : "two voters"}, the cluster serves no request while a voter is stopped. `;
    await session.confirm(
      `${this.#job.notice ?? ""}${start.condition}${stopsVoter && voters.length < VOTERS_MIN ? outage : ""}Continue?`,
    );
    // The majority may have returned while the prompt waited.
    if (start.stoppedFirst.length > 0 && hasLeaderWithKeys(await access.view()))
      throw new HostError("the cluster has a leader again", sentence("Run `etcdctl cluster doctor` on all its hosts."));
    if (start.leftStopped.length + start.stoppedFirst.length > 0)
      session.stateOnFailure = sentence("Members may be stopped. To resume, run the same command again.");
    await prepareStart(session, start);

    for (let left = targets; left.length > 0;) {
      const together = left.filter(({ machine }) => isAmong(start.together, machine));
      const next = together.length > 0 ? { view, group: await this.#reexamine(together) } : await this.#next(left);
      await this.#job.beforeStop(
        next.view,
        next.group.map(({ machine }) => machine),
      );
      session.requireLocks();
      const restarted: Restarted<Work>[] = [];
      for (const target of next.group) restarted.push(await this.#restart(target, next.view));
      for (const each of restarted) await this.#awaitHealthy(each);
      left = left.filter(({ machine }) => !this.#done.has(machine.address));
      if (left.length === 0 || this.#options.pauseMs === 0) continue;
      session.say(sentence(`Waiting ${this.#options.pauseMs / 1000} s, so that clients can reconnect`));
      await session.network.sleep(this.#options.pauseMs, session.signal);
    }

    const { size } = this.#done;
    const all = size === 1 ? "The member is" : `All ${size} members are`;
    return {
      text: [
        sentence(`${all} ${this.#job.participle}.${this.#job.remark?.() ?? ""}`),
        start.leftStopped.map((machine) => [
          sentence(`etcd on ${machine.address} is stopped. To replace its member, run:`),
          commandLine(this.#options.invocation.with({ command: "join", hosts: [machine] })),
        ]),
      ],
      json: { hosts: [...this.#done.values()] },
    };
  }

  /** Makes all checks that can be made before the first stop, and prints the plan. */
  async #plan(view: View, mayReload = !this.#session.isDryRun): Promise<{ view: View; targets: RestartTarget[] }> {
    const job = this.#job;
    const { machines, access } = this.#inventory;
    requireMembers(view, machines, access);
    this.#members = view.members;
    const targets = inOrder(view, await onAll(machines, (machine) => restartTargetOf(machine, job.otherWay)));
    await job.require?.(view);

    const doubts = await orHostError(job.beforeStop(view, machines));
    if (doubts instanceof HostError) {
      if (mayReload && (await this.#reloadRefusedUnits(view))) return this.#plan(view, false);
      throw doubts;
    }
    const together = targets.filter(({ machine }) => isAmong(this.#start.together, machine));
    const first = together.length > 0 ? together : await nextTarget(view, targets, this.#inventory);
    if (first instanceof HostError) throw first;

    const describe = ({ machine, dependents }: RestartTarget): Report => [
      sentence(
        `${machine.address}: member ${machine.data.member?.name} in ${machine.dataDir}${machine.data.isRunning ? "" : " is down"}`,
      ),
      sentence(`Stopped, and started again: ${[machine.runner.title, ...namesOf(dependents)].join(", ")}`, {
        lead: "  ",
      }),
      warningsAbout(machine).map((text) => warning(text, { lead: "  " })),
      job.describe?.(machine, memberOf(view, machine)),
    ];
    const ordered = [...new Set([...first, ...targets])];
    this.#session.say(
      sentence(
        first.length > 1
          ? "The cluster has no quorum, so the members that are down start together:"
          : "Rolling restart, one host at a time, with the leader last:",
      ),
      ordered.map(describe),
      this.#start.report,
      job.notice !== undefined && (this.#session.isUnattended || this.#session.isDryRun) && sentence(job.notice.trim()),
      doubts,
      haveUnknownLinks(view) &&
        warning("the members' metrics cannot be read, so peer connectivity was checked only from these hosts."),
    );
    return { view, targets: ordered };
  }

  /**
   * systemd shows a unit as it was last loaded, so an edit may have fixed already what the checks refuse. The edits of
   * other hosts wait for the operator's answer. Returns whether it has reloaded any.
   */
  async #reloadRefusedUnits(view: View): Promise<boolean> {
    const machines = await onAll(this.#inventory.machines, async (machine) => {
      const { address, host, runner } = machine;
      if (!runner.unit.needsReload) return machine;
      if (!((await orHostError(this.#job.beforeStop(view, [machine]))) instanceof HostError)) return machine;
      this.#session.say(
        sentence(`Reloading systemd on ${address}, to check the unit ${runner.unit.name} as it is now`),
      );
      await reloadIfChanged(host, runner.unit.name);
      return reexamine(machine);
    });
    const hasReloaded = machines.some((machine) => !this.#inventory.machines.includes(machine));
    this.#inventory = { machines, access: this.#inventory.access };
    return hasReloaded;
  }

  /** The prompt or the pause may have taken long. */
  #reexamine(targets: readonly RestartTarget[]): Promise<RestartTarget[]> {
    this.#session.requireLocks();
    return onAll(targets, async (target) => {
      await reloadIfChanged(target.machine.host, target.machine.runner.unit.name);
      return { ...target, machine: await reexamine(target.machine) };
    });
  }

  /** Examines the hosts and the cluster again, and returns the member whose turn it is. */
  async #next(left: readonly RestartTarget[]): Promise<{ view: View; group: RestartTarget[] }> {
    const targets = await this.#reexamine(left);
    const look = async (withoutLinksOf?: string) => {
      const view = await this.#inventory.access.view({ withMetrics: true, withoutLinksOf });
      this.#requireSameMembers(view);
      if (view.leader === undefined) return { view, group: new HostError("the cluster has lost its leader") };
      return { view, group: await nextTarget(view, targets, this.#inventory) };
    };
    // A member that has stopped answering is down, whereas links and elections need a moment.
    const awaited = ({ view, group }: Awaited<ReturnType<typeof look>>): string | false => {
      if (view.leader === undefined) return "a leader";
      return (
        !Array.isArray(group) &&
        votersOf(view).every(({ status }) => status) &&
        "all voters to be healthy and connected"
      );
    };
    // Two followers show their link only every 1.7 s, and the links of the member that stops do not matter.
    const [expected] = targets;
    const quick = await look(expected && idOf(expected.machine));
    const isAsExpected =
      Array.isArray(quick.group) && quick.group[0] === expected && inOrder(quick.view, targets)[0] === expected;
    const { view, group } = isAsExpected
      ? quick
      : await this.#session.wait(look, awaited, { timeoutMs: SETTLE_WAIT_MS });
    if (group instanceof HostError) throw group;
    return { view, group };
  }

  #requireSameMembers(view: View): void {
    if (this.#members.length === 0) this.#members = view.members;
    requireSameMembers(this.#members, view);
  }

  /** Prefers a member that was restarted already. If this fails, etcd still transfers its leadership when it is stopped. */
  async #transferLeadership(view: View, leader: MemberView): Promise<void> {
    const others = votersOf(view).filter((each) => each.id !== leader.id && knowsLeader(each));
    const isDone = ({ name }: MemberView): boolean => [...this.#done.values()].some(({ member }) => member === name);
    const successor = others.find(isDone) ?? others[0];
    if (!successor || !leader.status) return;

    this.#session.say(sentence(`Transferring leadership to ${titleOf(successor)}`));
    const request = { endpoints: [leader.status.endpoint], to: successor.id };
    const error = await orHostError(this.#inventory.access.ask("moveLeader", "the transfer has failed", request));
    if (error)
      this.#session.say(warning(`${error.message}, so etcd will transfer leadership when it stops.`), error.details);
  }

  /** Ctrl-C takes effect only between the steps, and never prevents the start. */
  async #restart(given: RestartTarget, view: View): Promise<Restarted<Work>> {
    const session = this.#session;
    const job = this.#job;
    const before = memberOf(view, given.machine);
    if (before && before.id === view.leader) await this.#transferLeadership(view, before);
    session.signal.throwIfAborted();

    const machine = { ...given.machine, host: given.machine.host.uninterrupted };
    const { address } = machine;
    const units = unitsOf(given);
    using _notice = session.onInterruption(`Waiting for the current step, and then starting ${address} again.`);
    this.#setState(machine, [
      sentence(`${address} may be stopped. To start it, run as root:`),
      startLines([{ host: address, units }]),
    ]);

    const start = async (now: Machine): Promise<StartWatch> => {
      session.say(sentence(`Starting ${units.join(", ")} on ${address}`));
      const watch = await startAgain(session, now, units);
      this.#setState(machine, sentence(`${address} was started again, but is not healthy yet.`));
      return watch;
    };

    let afterFailure: Job<Work>["afterFailure"] = "start";
    const stopAndWork = async () => {
      await stopMember(session, machine);
      session.signal.throwIfAborted();
      afterFailure = job.afterFailure;
      return job.whileStopped(machine, view);
    };
    const { work, machine: now } = await stopAndWork().catch(async (error: unknown) => {
      // The run's own error will name only the interruption.
      if (session.signal.aborted && error instanceof HostError)
        session.say(warning(`${error.message}.`), error.details);
      await (afterFailure === "start" ? start(machine) : this.#noteLeftStopped(machine, units));
      throw error;
    });
    const watch = await start(now);
    return { ...given, machine: { ...now, host: given.machine.host }, id: idOf(machine), watch, work, before };
  }

  async #noteLeftStopped(machine: Machine, units: readonly string[]): Promise<void> {
    const { address } = machine;
    const isDown = await isStopped(machine).catch(() => undefined);
    if (isDown === false)
      this.#setState(machine, sentence(`${address} may be partly changed, and its etcd is running.`));
    if (!isDown) return;
    const text = `${address} is stopped, because it may be partly changed. To start it by hand, fix the cause, and run as root:`;
    this.#setState(machine, [sentence(text), startLines([{ host: address, units }])]);
  }

  async #awaitHealthy(restarted: Restarted<Work>): Promise<void> {
    const session = this.#session;
    const { machine, work, before } = restarted;
    const after = await awaitServing(session, this.#inventory.access, restarted, (view) =>
      this.#requireSameMembers(view),
    );
    if (isAmong(this.#start.unproven, machine)) await requireSameData(session, this.#inventory, machine, this.#options);
    await awaitDependents(session, restarted);
    const { text, json } = await this.#job.conclude(work, { machine, before, after });
    session.say(text);
    this.#done.set(machine.address, { ...hostJson(restarted), ...json });
    this.#setState(machine, sentence(`${machine.address} is ${this.#job.participle}, and is healthy.`));
  }

  #setState({ address }: Machine, state: Report): void {
    this.#states.set(address, state);
    const { machines } = this.#inventory;
    const untouched = machines.filter((each) => !this.#states.has(each.address));
    const begun = machines.filter((each) => this.#states.has(each.address) && !this.#done.has(each.address));
    const left = [...begun, ...untouched];
    this.#session.stateOnFailure = [
      [...this.#states.values()],
      untouched.length > 0 && sentence(`Not restarted yet: ${untouched.map((each) => each.address).join(", ")}.`),
      left.length > 0 && [
        sentence("When the cause is fixed, resume with:"),
        commandLine(this.#options.invocation.with({ hosts: left })),
      ],
    ];
  }
}
