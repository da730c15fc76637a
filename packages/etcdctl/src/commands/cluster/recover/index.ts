// Brings back a cluster that has lost its quorum: it compares the data that is left, salvages the newest, and restores it.
import fs from "node:fs";
import { blankLine, commandLine, type Report, sentence, warning } from "@etcd-ts/cli";
import { reexamine } from "../../../hosts/examine.ts";
import type { Machine } from "../../../hosts/machine.ts";
import type { Outcome, Session, Unreached } from "../../../hosts/session.ts";
import { HostError, onAll, orHostError } from "../../../hosts/steps.ts";
import { dependentsOf, namesOf, startUnits } from "../../../hosts/systemd.ts";
import { findDependents, withEarlier } from "../restore/dependents.ts";
import { startLines, stopMember } from "../common/stop-start.ts";
import { identityOf } from "../common/members.ts";
import { isReinstalled } from "../restore/missing-hosts.ts";
import { connectHosts, type Inventory, type HostOptions } from "../common/connect.ts";
import {
  absentText,
  addressesOf,
  examineOutage,
  isServing,
  type Outage,
  revisionOf,
  type FoundCluster,
  votersLeftOut,
} from "../diagnosis/examine.ts";
import { hostsTable, rowOf } from "../diagnosis/report.ts";
import {
  chooseSide,
  hasAcceptedWrites,
  type Objection,
  objectionToLoss,
  objectionToQuorum,
  requireLost,
} from "./checks.ts";
import { download, requireWritable, salvageNewest } from "./snapshot.ts";
import { ClusterRestore, conditionsOf } from "../restore/index.ts";
import type { Preview, PreviewOptions } from "../restore/plan.ts";
import { requireDirectories, requireStart } from "../restore/preflight.ts";
import {
  removeState,
  hasCopy,
  isPlanOf,
  type SavedPlan,
  saveState,
  PLAN,
  readPlans,
  readRecovery,
  readSnapshot,
  RECOVERY,
  type Recovery,
  removeCopy,
  type Salvage,
  type Snapshot,
} from "../common/state-files.ts";

const UNCHANGED = sentence("No member was stopped or restored.");

export interface RecoverOptions extends HostOptions, Pick<PreviewOptions, "stopUnits" | "allowsUnreadableSecrets"> {
  /** The host whose cluster goes on; empty if the user has not chosen. */
  readonly from: string;
}

interface Prepared {
  readonly salvage: Salvage;
  readonly restore: ClusterRestore;
  readonly previewed: Preview;
  /** The hosts to restore, and those that join afterwards. */
  readonly machines: readonly Machine[];
  readonly later: readonly Machine[];
}

/** Learners join afterwards, unless no other host is left. The source comes first, because it makes the plan. */
function votersAmong(machines: readonly Machine[], side: FoundCluster): Machine[] {
  const learners = side.hosts.filter(({ copy }) => copy?.problem === "learner").map(({ machine }) => machine);
  const voters = machines.filter((machine) => !learners.includes(machine));
  const chosen = voters.length > 0 ? voters : machines;
  return chosen.toSorted((a, b) => Number(b === side.source.machine) - Number(a === side.source.machine));
}

const initialClusterOf = (machines: readonly Machine[]): string =>
  machines
    .map(identityOf)
    .flatMap(({ name, peerUrls }) => peerUrls.map((url) => `${name}=${url}`))
    .join();

export class ClusterRecovery {
  readonly #session: Session;
  readonly #options: RecoverOptions;
  #inventory!: Inventory;
  /** Reinstalled nodes of kubeadm, which cannot start a restored member. */
  #reinstalled: readonly Machine[] = [];
  #kept: readonly SavedPlan[] = [];
  #note: Recovery | undefined;
  #restore: ClusterRestore | undefined;
  /** The last comparison of the stopped members. */
  #compared: Outage | undefined;

  constructor(session: Session, options: RecoverOptions) {
    this.#session = session;
    this.#options = options;
  }

  async run(): Promise<Outcome> {
    const session = this.#session;
    session.stateOnFailure = UNCHANGED;
    await this.#open();
    const resumed = await this.#resume();
    if (resumed) return resumed;

    const outage = await examineOutage(session, this.#inventory);
    session.say(hostsTable(outage.hosts.map((seen) => rowOf(seen, outage.sides))), blankLine);
    const [only, second] = outage.sides;
    if (only?.hasLeader && !second && outage.hosts.every((each) => only.hosts.includes(each) && isServing(each)))
      return this.#confirmServing(only);

    const side = this.#choose(outage);
    const objection = objectionToQuorum(side, this.#options.invocation);
    const voters = await this.#plan(side, objection);
    if (session.isDryRun) return { text: UNCHANGED, json: { dryRun: true, ...this.#facts(side, voters) } };
    const leftOut =
      votersLeftOut(side).length > 0
        ? "Are the voters that are left out gone for good, and can etcd not start there? "
        : "";
    await session.confirm(`${objection ? `${objection.condition} ` : ""}${leftOut}Continue?`);
    // The majority may have returned while the question waited.
    if (!session.isUnattended) this.#choose(await this.#examineAgain());
    session.requireLocks();

    try {
      await this.#stop();
      return await this.#recover(await this.#prepare(await this.#salvage(objection !== undefined)));
    } catch (error) {
      if (!this.#restore?.hasBegun) await this.#startAgain();
      throw error;
    }
  }

  async #open(): Promise<void> {
    const { invocation } = this.#options;
    const requireHosts = (machines: readonly Machine[], unreached: readonly Unreached[]): readonly Machine[] => {
      if (unreached.length === 0) {
        this.#reinstalled = machines.filter((machine) => isReinstalled(machine, machines));
        return machines.filter((machine) => !this.#reinstalled.includes(machine));
      }
      throw new HostError(
        `cannot log in to ${unreached.map(({ operand }) => operand.address).join(", ")}`,
        unreached.map(({ error }) => error.details),
        sentence("Repeat this command when the login works, because such a host may have newer data."),
        machines.length > 0 && [
          sentence("Only if it is gone for good, and etcd cannot start there, run:"),
          commandLine(invocation.with({ command: "recover", hosts: machines })),
        ],
      );
    };
    this.#inventory = await connectHosts(this.#session, this.#options, {
      requireHosts,
      isDown: true,
      afterLogin: async (hosts) => {
        this.#kept = await readPlans(hosts);
        const notes = (await onAll(hosts, readRecovery)).flatMap((each) => each ?? []);
        this.#note = notes.find(({ salvage }) => salvage) ?? notes[0];
        return this.#note?.units ?? [];
      },
    });
    await requireDirectories(this.#inventory.machines);
  }

  #choose(outage: Outage): FoundCluster {
    const side = chooseSide(outage, this.#options.from, this.#options.invocation);
    requireLost(side, outage, this.#options.invocation);
    return side;
  }

  async #examineAgain(): Promise<Outage> {
    const machines = await onAll(this.#inventory.machines, reexamine);
    this.#inventory = { machines, access: this.#inventory.access };
    return examineOutage(this.#session, this.#inventory);
  }

  /** Says what only a person may accept. @throws HostError with --yes */
  #object({ fact, betterWay }: Objection): void {
    if (this.#session.isUnattended)
      throw new HostError(fact, betterWay, sentence("To recover anyway, repeat this command without --yes."));
    this.#session.say(warning(`${fact}.`), betterWay);
  }

  /** Makes the checks that need no stop, and prints the plan. Returns the hosts to restore. */
  async #plan(side: FoundCluster, objection: Objection | undefined): Promise<Machine[]> {
    const { machines } = this.#inventory;
    const voters = votersAmong(machines, side);
    if (objection) this.#object(objection);
    requireWritable();
    const targets = voters.map((machine) => ({ machine, name: identityOf(machine).name }));
    const doubts = await requireStart(targets, initialClusterOf(voters));

    const leftOut = votersLeftOut(side);
    const steps = [
      `Stop ${machines.map(({ runner, address }) => `${runner.title} on ${address}`).join(", ")}.`,
      `Compare the data on ${addressesOf(side.hosts)}, and save a snapshot of the newest in ${process.cwd()}.`,
      `Restore it on ${voters.map(({ address }) => address).join(", ")}, and keep the old data there.`,
    ];
    this.#session.say(
      steps.map((step, i) => sentence(step, { lead: `${i + 1}. ` })),
      leftOut.length > 0 && sentence(`Left out: ${absentText(leftOut)}. Writes that only those have are lost.`),
      doubts,
    );
    return voters;
  }

  #facts(side: FoundCluster, voters: readonly Machine[]) {
    return {
      source: side.source.machine.address,
      revision: revisionOf(side.source),
      voters: voters.map(({ address }) => address),
      leftOut: side.absent.map(({ member }) => member.name || member.id),
    };
  }

  async #keepNote(note: Recovery): Promise<void> {
    await onAll(this.#inventory.machines, ({ host }) => saveState(host, RECOVERY, note));
    this.#note = note;
  }

  /** A repeated run would find the units stopped, and take that for their usual state. So each host gets a note first. */
  async #stop(): Promise<void> {
    const { machines, access } = this.#inventory;
    const clients = await findDependents(machines, this.#options.stopUnits, access);
    const units = await onAll(clients.hosts, async (found) => {
      const { address, host, runner, data, dataDir, walDir } = found.machine;
      const earlier = this.#note?.units.find((each) => each.host === address);
      const { held, restarted } = withEarlier(found, earlier);
      const running = data.isRunning
        ? namesOf([runner.unit, ...(await dependentsOf(host, [runner.unit], "stopped"))])
        : [];
      return {
        member: identityOf(found.machine).name,
        host: address,
        unit: runner.unit.name,
        dataDir,
        walDir,
        held,
        restarted,
        ran: [...new Set([...(earlier?.ran ?? []), ...running])],
      };
    });
    await this.#keepNote({ units });
    await onAll(machines, (machine) => stopMember(this.#session, machine));
  }

  /** Only stopped members can be verified, so the choice is made again. */
  async #salvage(hasAcceptedQuorum: boolean): Promise<Salvage> {
    const session = this.#session;
    session.say(sentence("Comparing the data directories"));
    this.#compared = await this.#examineAgain();
    const side = this.#choose(this.#compared);
    const confirm = async (objection: Objection | undefined): Promise<void> => {
      if (!objection) return;
      this.#object(objection);
      await session.confirm(`${objection.condition} Continue?`);
    };
    if (!hasAcceptedQuorum) await confirm(objectionToQuorum(side, this.#options.invocation));

    const salvaged = await salvageNewest(session, side);
    const snapshot = await download(side.source.machine);
    session.say(sentence(`Saved revision ${salvaged.revision} in ${snapshot.file}`));
    await confirm(objectionToLoss(salvaged, side, snapshot.file, this.#options.invocation));

    const voters = votersAmong(this.#inventory.machines, side);
    // The lost majority may have gone on, so old leader keys must go even if this is the newest data that is left.
    const flags = [`--initial-cluster=${initialClusterOf(voters)}`, "--drop-short-leases"];
    const { source, leftOut } = this.#facts(side, voters);
    const loss = salvaged.isOnlyUncommitted || salvaged.verdict === "complete" ? undefined : salvaged.loss;
    const names = voters.map((machine) => identityOf(machine).name);
    const revisions = Object.fromEntries(voters.map((machine) => [identityOf(machine).name, machine.data.revision]));
    const { revision } = salvaged;
    const salvage = { snapshot, flags, names, source, revision, clusterId: side.id, revisions, leftOut, loss };
    await this.#keepNote({ units: this.#note?.units ?? [], salvage });
    return salvage;
  }

  /** Once a restore has kept its plan, some hosts may have lost their old data, so nothing may be compared again. */
  async #resume(): Promise<Outcome | undefined> {
    const salvage = this.#note?.salvage;
    const isOwn = salvage && this.#kept.some((plan) => isPlanOf(plan, salvage));
    if (this.#kept.length > 0)
      this.#session.stateOnFailure = [UNCHANGED, sentence("The cluster may be partly restored.")];
    if (isOwn) {
      const found = { ...salvage, snapshot: await this.#findSnapshot(salvage.snapshot) };
      const prepared = await this.#prepare(found);
      const { previewed } = prepared;
      return previewed.finished || hasAcceptedWrites(previewed, found)
        ? this.#dropPlan()
        : this.#recover(prepared, true);
    }
    if (this.#kept.length === 0) return undefined;
    throw new HostError(
      "a restore has left its plan",
      sentence(
        `Finish it with the same \`etcdctl cluster restore\`. If it is long past, delete ${PLAN} on each host, and repeat this command.`,
      ),
    );
  }

  /** The run may go on from another machine. */
  async #findSnapshot(noted: Snapshot): Promise<Snapshot> {
    if (fs.existsSync(noted.file) && (await readSnapshot(noted.file)).sha256 === noted.sha256) return noted;
    for (const machine of this.#inventory.machines) if (await hasCopy(machine, noted)) return download(machine);
    throw new HostError(
      `the unfinished recovery needs ${noted.file}, which no host has a copy of`,
      sentence(`Put that file back. To begin anew, delete ${PLAN} on each host, and repeat this command.`),
    );
  }

  async #prepare(salvage: Salvage): Promise<Prepared> {
    const { snapshot, flags, names } = salvage;
    const { stopUnits, allowsUnreadableSecrets, unit } = this.#options;
    const named = this.#inventory.machines.map((machine) => ({ ...machine, name: identityOf(machine).name }));
    const machines = names.flatMap((name) => named.find((machine) => machine.name === name) ?? []);
    const later = named.filter((machine) => !machines.includes(machine));
    if (machines.length < names.length) {
      const advice =
        `List the same hosts as before. If one is lost, delete ${PLAN} on the others, and run \`etcdctl cluster doctor\`. ` +
        `Only if none of them has revision ${salvage.revision} or higher, give ${snapshot.file} to \`etcdctl cluster restore\`.`;
      throw new HostError(`the unfinished recovery has the members ${names.join(", ")}`, sentence(advice));
    }

    const inventory = { machines, access: this.#inventory.access.for(machines) };
    const options = { snapshot, flags, stopUnits, allowsUnreadableSecrets, unit };
    const restore = new ClusterRestore(this.#session, options, inventory);
    this.#restore = restore;
    return { salvage, restore, previewed: await restore.prepare(this.#kept, this.#note?.units), machines, later };
  }

  async #recover({ salvage, restore, previewed, machines, later }: Prepared, isResumed = false): Promise<Outcome> {
    const session = this.#session;
    if (session.isDryRun)
      return {
        text: [sentence("This command would go on with the unfinished recovery."), UNCHANGED],
        json: { dryRun: true, isResumed },
      };

    const conditions = conditionsOf(previewed);
    if (isResumed || conditions !== "") {
      session.say(restore.describe(previewed));
      await session.confirm(`${conditions}Continue?`);
    } else session.say(previewed.secrets.warnings);
    session.atEnd(async () => (restore.isReplaced ? this.#forgetNote() : undefined));
    const { text, json } = await restore.execute(previewed);
    const { snapshot, source, revision, leftOut } = salvage;
    return {
      text: [text, this.#resultReport(salvage, machines, later)],
      json: {
        ...json,
        isChanged: true,
        source,
        revision,
        snapshot: snapshot.file,
        leftOut,
        toJoin: [...later, ...this.#reinstalled].map(({ address }) => address),
      },
    };
  }

  /** The snapshot of an interrupted run would now discard writes, so the hosts are judged as they are. */
  async #dropPlan(): Promise<undefined> {
    if (!this.#session.isDryRun) await onAll(this.#inventory.machines, ({ host }) => removeState(host));
    this.#kept = [];
    this.#restore = undefined;
    this.#session.stateOnFailure = UNCHANGED;
  }

  /** A run that was interrupted after the start has neither printed its result, nor removed its files. */
  async #confirmServing({ id }: FoundCluster): Promise<Outcome> {
    const { salvage, units = [] } = this.#note ?? {};
    const { machines } = this.#inventory;
    if (!this.#session.isDryRun) await this.#forgetNote();

    const held = units.flatMap(({ host = "", held }) => (held.length > 0 ? { host, units: held } : []));
    const earlier = salvage !== undefined &&
      salvage.clusterId !== id && [
        sentence("The interrupted recovery has restored them."),
        this.#resultReport(salvage, machines, []),
        held.length > 0 && [sentence("It has left these stopped. Start the last leader first:"), startLines(held)],
      ];
    return {
      text: [sentence("The cluster has a leader, and these members serve. Nothing was changed."), earlier],
      json: { isChanged: false },
    };
  }

  async #forgetNote(): Promise<void> {
    await onAll(this.#inventory.machines, async ({ host }) => {
      await orHostError(removeState(host.uninterrupted, RECOVERY));
      await removeCopy(host);
    });
  }

  /** A damaged member stays stopped, because a start can remove its last writes. So does one that was not verified. */
  async #startAgain(): Promise<void> {
    // Some hosts may have got the plan before another has failed.
    await onAll(this.#inventory.machines, ({ host }) => orHostError(removeState(host.uninterrupted)));
    const stopped = this.#inventory.machines.flatMap(({ address, host }) => {
      const units = this.#note?.units.find((each) => each.host === address)?.ran ?? [];
      const seen = this.#compared?.hosts.find(({ machine }) => machine.address === address);
      const isIntact = seen !== undefined && !seen.unread && seen.copy?.problem !== "damaged";
      return units.length > 0 ? { host: address, units, isIntact, launcher: host.uninterrupted } : [];
    });
    const left = await onAll(stopped, async (each) => {
      const isStarted =
        each.isIntact && !((await orHostError(startUnits(each.launcher, each.units))) instanceof HostError);
      return isStarted ? [] : [each];
    }).then((all) => all.flat());
    if (left.length === 0) await this.#forgetNote();
    else await onAll(this.#inventory.machines, ({ host }) => removeCopy(host));

    const started = stopped.filter((each) => !left.includes(each)).map(({ host }) => host);
    this.#session.stateOnFailure = [
      sentence(
        `No member was restored.${started.length > 0 ? ` etcd was started again on ${started.join(", ")}.` : ""}`,
      ),
      left.length > 0 && [
        sentence(
          "These may be stopped. A start can remove the last writes of a damaged member, so first run `etcdctl cluster doctor`, or this command again:",
        ),
        startLines(left),
      ],
    ];
  }

  #resultReport(
    { snapshot, source, revision, leftOut, loss }: Salvage,
    voters: readonly Machine[],
    later: readonly Machine[],
  ): Report {
    const [first] = voters as [Machine];
    const endpoints = voters.flatMap(({ settings }) => settings.list("advertise-client-urls").slice(0, 1)).join();
    return [
      sentence(
        `It has the data of ${source}, up to its revision ${revision}. Any later write, which only a lost disk had, is lost.`,
      ),
      loss !== undefined && sentence(loss),
      sentence(`${snapshot.file} has that data, with all its secrets. Delete it when you no longer need it.`),
      leftOut.length > 0 &&
        sentence(
          `Left out: ${leftOut.join(", ")}. Keep etcd from starting there on its old data, and take them out of your endpoints, which are now ${endpoints}. ` +
            `Add each one, or its successor, with \`${first.runner.stepsToAdd ? "kubeadm join" : "etcdctl cluster join"}\`.`,
        ),
      later.map((machine) => [
        sentence(`${machine.address} is stopped. To make it a voter, run:`),
        commandLine(this.#options.invocation.with({ command: "join", hosts: [machine] })),
      ]),
      this.#reinstalled.map(({ address }) => sentence(`${address} is no node of Kubernetes any more.`)),
      (leftOut.length > 0 || this.#reinstalled.length > 0) && first.runner.stepsToAdd?.(first.address),
    ];
  }
}
