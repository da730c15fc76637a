// Restores all members of a cluster over SSH. Each member's old data is kept.
import { commandLine, keyCountText, type Report, report, sentence, terminalText, warning } from "@etcd-ts/cli";
import { hasApiServer } from "../../../hosts/api-server.ts";
import type { ClusterAccess } from "../../../hosts/cluster-access.ts";
import { isStopped, type Machine } from "../../../hosts/machine.ts";
import type { Outcome, Session } from "../../../hosts/session.ts";
import { HostError, onAll } from "../../../hosts/steps.ts";
import { startUnits } from "../../../hosts/systemd.ts";
import { type Dependents, planRestart, restartReport, stopDependents } from "./dependents.ts";
import { startLines } from "../common/stop-start.ts";
import { isOld, replaceMember, type Target } from "./member.ts";
import { requireAllHosts } from "./missing-hosts.ts";
import { awaitMembers, checkUnits, findingsReport, reachReport, requireKubernetes, verdictReport } from "./verify.ts";
import { connectHosts, type Inventory, type HostOptions } from "../common/connect.ts";
import { requireDirectories } from "./preflight.ts";
import { type Preview, type PreviewOptions, preview, previewReport } from "./plan.ts";
import { idOf } from "../common/members.ts";
import { refuseRepetition, refuseRunningPatroni } from "./unattended.ts";
import {
  COPY,
  copyToAll,
  removeState,
  saveState,
  PLAN,
  readPlans,
  refuseOwnCopy,
  type SavedPlan,
  removeCopy,
} from "../common/state-files.ts";
import { blockStart, unblockStart } from "../../../hosts/start-block.ts";
import { readRecord, recordFileOf, removeRecord } from "../common/recovery-record.ts";
import { checksJson, dataJson } from "./json.ts";

const UNCHANGED = "No member was stopped or restored.";
const UNFINISHED = "The restore is not finished, and keeps etcd from starting. Run the same command again.";
/** A kubelet starts etcd within seconds. If it does not, the others go on without it. */
const ETCD_START_WAIT_MS = 7_000;

export type RestoreOptions = PreviewOptions & HostOptions;

/** Returns what a person must confirm, apart from the loss of writes. */
export function conditionsOf({ clients, secrets: { unchecked } }: Pick<Preview, "clients" | "secrets">): string {
  const byHand = terminalText(clients.elsewhere.map(({ name }) => name).join(", "));
  const where = clients.search.isIncomplete ? "all other hosts" : byHand;
  return `${unchecked ? `${unchecked} ` : ""}${where ? `Is Patroni stopped on ${where}? ` : ""}`;
}

export async function restoreCluster(session: Session, options: RestoreOptions): Promise<Outcome> {
  const { snapshot, invocation } = options;
  session.stateOnFailure = sentence(UNCHANGED);
  let kept: SavedPlan[] = [];
  const inventory = await connectHosts(session, options, {
    async afterLogin(hosts) {
      await onAll(hosts, (host) => refuseOwnCopy(host, snapshot));
      kept = await readPlans(hosts);
      if (kept.length > 0)
        session.stateOnFailure = sentence(
          `${UNCHANGED} An earlier restore is unfinished, so the cluster may be partly restored.`,
        );
      return kept.find(({ key }) => key.includes(snapshot.sha256))?.units ?? [];
    },
    requireHosts: (examined, unreached) =>
      requireAllHosts(examined, unreached, { invocation, hasSavedPlan: kept.length > 0 }),
  });
  await requireDirectories(inventory.machines);

  const restore = new ClusterRestore(session, options, inventory);
  const previewed = await restore.prepare(kept);
  if (previewed.finished) session.stateOnFailure = sentence(UNCHANGED);
  if (session.isUnattended) refuseRepetition(previewed, inventory.access);
  session.say(restore.describe(previewed));
  if (session.isDryRun) return { text: sentence(UNCHANGED), json: { dryRun: true, ...restore.json(previewed) } };
  await session.confirm(
    `${conditionsOf(previewed)}Continue? Each restored member loses all writes since the snapshot.`,
  );
  return restore.execute(previewed);
}

type Options = PreviewOptions & Pick<HostOptions, "unit">;

class ClusterRestore {
  /** The hosts have its plan, and only this restore may go on. */
  #hasBegun = false;
  /** All members are replaced, and their units were started. */
  #isReplaced = false;
  readonly #session: Session;
  readonly #options: Options;
  readonly #machines: readonly Machine[];
  readonly #access: ClusterAccess;
  readonly #say = (...parts: readonly Report[]): void => this.#session.say(...parts);
  readonly #keptDirs = new Map<Target, string | undefined>();

  constructor(session: Session, options: Options, { machines, access }: Inventory) {
    this.#session = session;
    this.#options = options;
    this.#machines = machines;
    this.#access = access;
  }

  /** Copies the snapshot, and makes all checks. */
  async prepare(kept: readonly SavedPlan[]): Promise<Preview> {
    const access = this.#access;
    this.#session.atEnd(() => this.#removeCopies());
    await copyToAll(this.#machines, this.#options.snapshot, this.#say);
    this.#say(sentence("Checking the snapshot on each host"));
    const previewed = await preview(this.#machines, this.#options, { kept, stopped: kept[0]?.units ?? [], access });
    if (this.#session.isUnattended && !previewed.finished) refuseRunningPatroni(previewed);
    return previewed;
  }

  describe(previewed: Preview): Report {
    return [previewReport(previewed, this.#options.snapshot, this.#access), reachReport(this.#access, this.#machines)];
  }

  async execute(previewed: Preview) {
    const session = this.#session;
    const access = this.#access;
    const { unchecked } = previewed.secrets;
    session.requireLocks();

    // No member is restored until all old ones have stopped, and none is started until all are restored.
    const { plan, clients } = previewed;
    const old = previewed.targets.filter(isOld);
    await this.#savePlan(previewed);
    const blocked = previewed.targets.filter(({ state }) => state !== "served").map(({ machine }) => machine);
    this.#say(await onAll(blocked, (machine) => blockStart(machine, "restore", PLAN)));
    await stopDependents(clients.hosts, this.#say);
    const restart = await planRestart(clients.hosts);
    const busy = await this.#stopAll(old.map(({ machine }) => machine));
    await this.#requireStopped(previewed, old, busy);
    await onAll(old, (target) => this.#replace(target, previewed));
    // This restore also takes the place of any unfinished recovery.
    await onAll(this.#machines, (machine) => Promise.all([unblockStart(machine), removeRecord(machine)]));
    await this.#startAll(clients.hosts);

    // From here on, the same command is a new restore.
    const stillStopped = restartReport(restart, clients, plan.anyMachine.dropsShortLeases);
    const findings = await this.#check(previewed, access, stillStopped);
    return {
      text: [
        findingsReport(findings, access),
        await checkUnits(session, clients.hosts),
        stillStopped,
        unchecked !== undefined && sentence(unchecked),
        verdictReport(this.#machines),
      ],
      json: { ...this.json(previewed), ...checksJson(this.#machines, restart, findings) },
    };
  }

  async #savePlan({ key, since, plan, targets, clients }: Preview): Promise<void> {
    const units = clients.hosts.map(({ machine, held, restarted }, i) => ({
      member: targets[i]!.name,
      host: machine.address,
      dataDir: machine.dataDir,
      walDir: machine.walDir,
      // A typed unit may be the wrong one, and is typed again if it is not.
      ...(this.#options.unit === undefined && { unit: machine.runner.unit.name }),
      held,
      restarted,
    }));
    await onAll(this.#machines, ({ host }) => saveState(host, PLAN, { key, since, plan, units }));
    this.#hasBegun = true;
    this.#session.stateOnFailure = sentence(UNFINISHED);
  }

  /**
   * Returns the addresses on which etcd still runs. A leader that still sees its followers tries for 7 s to hand over,
   * and systemd waits for that. So it stops last.
   */
  async #stopAll(machines: readonly Machine[]): Promise<string[]> {
    const isLast = (each: Machine): boolean =>
      "unit" in each.runner.source && idOf(each) === this.#access.earlierView?.leader;
    const busy: Machine[] = [];
    for (const group of [machines.filter((each) => !isLast(each)), machines.filter(isLast)]) {
      await onAll(group, (machine) => this.#stop(machine));
      const stopped = await onAll(group, isStopped);
      busy.push(...group.filter((_, i) => !stopped[i]));
    }
    return machines.filter((each) => busy.includes(each)).map(({ address }) => address);
  }

  #stop(machine: Machine): Promise<void> {
    const { runner, data } = machine;
    if (runner.unit.isRunning || data.isRunning) this.#say(sentence(`Stopping ${runner.title} on ${machine.address}`));
    return runner.stop(machine.host, { keepsData: false });
  }

  async #requireStopped(
    { targets, clients, isResumed, replacesPlan }: Preview,
    old: readonly Target[],
    busy: readonly string[],
  ): Promise<void> {
    if (busy.length === 0) return;

    // If an earlier run has restored a member, even from another snapshot, the old ones must not start beside it.
    if (old.length === targets.length && !replacesPlan) {
      await onAll(this.#machines, async (machine) => {
        const each = { ...machine, host: machine.host.uninterrupted };
        await removeState(each.host);
        if ((await readRecord(each))?.isBlocked) await blockStart(each, "recover", recordFileOf(each));
        else await unblockStart(each);
      });
      this.#hasBegun = false;
      const starts = clients.hosts.map(({ machine: { address, runner }, restarted, held }) => ({
        host: address,
        units: [...(runner.unit.isRunning || isResumed ? [runner.unit.name] : []), ...restarted, ...held],
      }));
      this.#session.stateOnFailure = [
        sentence("No member was restored. To start again what was stopped, run as root:"),
        startLines(starts.filter(({ units }) => units.length > 0)),
      ];
    } else {
      this.#session.stateOnFailure = sentence(
        "The restore is not finished, and keeps etcd from starting. Repeat the command with the right --unit.",
      );
    }
    throw new HostError(
      `etcd still has its database open on ${busy.join(" ")}, so the unit that was stopped is not etcd's. Name it with --unit`,
    );
  }

  async #replace(target: Target, { plan }: Preview): Promise<void> {
    const { address } = target.machine;
    this.#say(sentence(`Restoring ${address}`));
    const replaced = await replaceMember(target.machine, plan.anyMachine);
    const keptDir = replaced.earlierKeptDir ?? replaced.keptDir;
    this.#keptDirs.set(target, keptDir);

    const dropped = replaced.droppedKeys ? `, without ${keyCountText(replaced.droppedKeys)} with short leases` : "";
    this.#say(sentence(`Restored ${address}${dropped}.${keptDir ? ` The old data is in ${keptDir}.` : ""}`));
  }

  /** A peer that is still down costs a starting member no time, unlike one that is starting too. */
  async #startAll(hosts: readonly Dependents[]): Promise<void> {
    const start = ({ machine: { host, runner }, restarted }: Dependents): Promise<void> => {
      const names = [runner.unit.name, ...restarted];
      this.#say(sentence(`Starting ${names.join(", ")} on ${host.address}`));
      return startUnits(host, names);
    };
    const alone = hosts.filter(({ machine }) => machine.runner.startsAlone);
    const together = hosts.filter((each) => !alone.includes(each));
    await onAll(together, start);
    for (const node of alone) {
      await start(node);
      const awaited = (stopped: boolean) => stopped && node !== alone.at(-1) && `etcd on ${node.machine.address}`;
      await this.#session.wait(() => isStopped(node.machine), awaited, { timeoutMs: ETCD_START_WAIT_MS });
    }
  }

  /** The members serve already, so a failure here must not advise another run. */
  async #removeFinishedPlan(): Promise<void> {
    this.#isReplaced = true;
    await onAll(this.#machines, ({ host }) =>
      removeState(host.uninterrupted).catch(() => {
        const text = `${host.address}:${PLAN} may be left. Delete it, because this restore needs it no more.`;
        report(this.#session.context.io.err, warning(text));
      }),
    );
  }

  async #removeCopies(): Promise<void> {
    // While this run has left the cluster half restored, the next one needs them.
    if (this.#hasBegun && !this.#isReplaced) return;
    await onAll(this.#machines, async ({ host }) => {
      if (await removeCopy(host)) return;
      const text = `${host.address}:${COPY} may be left. Delete it, because it has all secrets of the cluster.`;
      report(this.#session.context.io.err, warning(text));
    });
  }

  async #check({ plan, secrets }: Preview, access: ClusterAccess, stillStopped: Report) {
    const session = this.#session;
    const { restored } = plan.anyMachine;
    const again = "Repeating this command would restore the cluster again.";
    const marking =
      this.#machines.some(hasApiServer) &&
      sentence(
        "If a node has joined since the snapshot, run `kubeadm init phase mark-control-plane` there when the API is ready.",
      );
    session.stateOnFailure = [
      stillStopped,
      marking,
      sentence(
        `All members are restored, and their units were started. ${again} To repeat only the check, run ${access.laterLocation}:`,
      ),
      commandLine(access.text("doctor", "--restored", restored)),
    ];
    await this.#removeFinishedPlan();
    const findings = await awaitMembers(session, access, plan.anyMachine);
    this.#say(sentence("All members serve the restored data."));

    session.stateOnFailure = [stillStopped, marking, sentence(`etcd is restored. ${again}`)];
    await requireKubernetes(session, this.#machines, secrets, access);
    return findings;
  }

  json(previewed: Preview) {
    const { targets, clients } = previewed;
    return {
      ...dataJson(previewed),
      hosts: targets.map((target, i) => ({
        host: target.machine.address,
        member: target.name,
        dataDir: target.machine.dataDir,
        unit: target.machine.runner.unit.name,
        stateBefore: target.state,
        keptDir: this.#keptDirs.get(target),
        restartedUnits: clients.hosts[i]?.restarted,
        stoppedUnits: clients.hosts[i]?.held,
      })),
    };
  }
}
