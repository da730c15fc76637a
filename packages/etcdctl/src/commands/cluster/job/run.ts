// The steps that a restore and a recovery share: they record and block the hosts, stop them, and exchange the members.
import { keyCountText, sentence } from "@etcd-ts/cli";
import type { Machine } from "../../../hosts/machine.ts";
import type { Session } from "../../../hosts/session.ts";
import { onAll } from "../../../hosts/steps.ts";
import { showUnit } from "../../../hosts/systemd.ts";
import type { HostOptions } from "../common/connect.ts";
import { idOf } from "../common/members.ts";
import { stopMember } from "../common/stop-start.ts";
import { block, liftBlocks, uninterrupted } from "./blocks.ts";
import { type AllDependents, type Dependents, withEarlier } from "./dependents.ts";
import { exchangeMember } from "./member.ts";
import { type Exchange, heldIn, type JobRecord, type RestoreCommand, type StoppedUnits, saveRecord } from "./record.ts";
import { rollBack } from "./roll-back.ts";
import { isUnfinished, type Job } from "./state.ts";

/** A machine, with the name of its member. */
export type NamedMachine = Machine & { readonly name: string };

/** A member whose new database is built. */
export interface Built {
  readonly machine: NamedMachine;
  readonly oldId: string | undefined;
  readonly droppedKeys: number | undefined;
}

export interface RunOptions extends HostOptions {
  /** Undefined for a recovery. */
  readonly restore?: RestoreCommand;
}

/** Returns the units that an earlier run has stopped. A later run would take that for their usual state. */
export function earlierUnits(job: Job | undefined, { address, dataDir }: Machine): StoppedUnits | undefined {
  const record = job?.hosts.find(({ machine }) => machine.address === address && machine.dataDir === dataDir)?.record;
  if (!record || isUnfinished(job)) return record?.units;
  return {
    member: record.units.member,
    held: heldIn(record),
    restarted: record.hosts ? record.units.restarted : [],
    ran: [],
  };
}

const keyOf = ({ address, dataDir }: Machine): string => `${address}:${dataDir}`;

/** Ctrl-C takes effect between its steps, so that no step goes on beside the rollback. */
export class JobRun {
  readonly #session: Session;
  readonly #machines: readonly NamedMachine[];
  readonly #earlier: Job | undefined;
  readonly #options: RunOptions;
  /** As each host has it, by {@link keyOf}. */
  readonly #records = new Map<string, JobRecord | undefined>();
  #unsent: Exchange | undefined;

  /** @param earlier the job whose records the hosts have */
  constructor(session: Session, machines: readonly NamedMachine[], earlier: Job | undefined, options: RunOptions) {
    this.#session = session;
    this.#machines = machines.map((machine) => ({ ...uninterrupted(machine), name: machine.name }));
    this.#earlier = earlier;
    this.#options = options;
    for (const { machine, record } of earlier?.hosts ?? []) this.#records.set(keyOf(machine), record);
  }

  recordOf(machine: Machine): JobRecord | undefined {
    return this.#records.get(keyOf(machine));
  }

  /** Until the result is moved, any end of this run lets the old members start again, unless one may have been replaced. */
  rollBackAtEnd(): AsyncDisposableStack {
    const session = this.#session;
    const undo = new AsyncDisposableStack();
    undo.defer(async () => {
      session.stateOnFailure = (await rollBack(session, this.#machines, this.#options, this.#unsent)).report;
    });
    return undo;
  }

  async #update(change: (machine: NamedMachine) => Promise<JobRecord | undefined>): Promise<void> {
    this.#session.signal.throwIfAborted();
    await onAll(this.#machines, async (machine) => {
      const record = await change(machine);
      if (record) this.#records.set(keyOf(machine), record);
    });
    this.#session.signal.throwIfAborted();
  }

  #newRecord(machine: NamedMachine): JobRecord {
    const { address, name, runner, dataDir, walDir } = machine;
    const { operands, restore } = this.#options;
    const earlier = earlierUnits(this.#earlier, machine);
    const textOf = ({ text }: Machine): string => {
      const typedDir = operands.find((operand) => operand.text === text)?.dataDir;
      return typedDir && !text.includes(":/") ? `${text}:${typedDir}` : text;
    };
    const units = {
      member: name,
      host: address,
      unit: earlier?.unit ?? runner.unit.name,
      dataDir,
      walDir,
      held: earlier?.held ?? [],
      restarted: earlier?.restarted ?? [],
      ran: earlier?.ran ?? [],
    };
    const hosts = this.#machines.map((each) => ({ member: each.name, text: textOf(each) }));
    return { isBlocked: false, units, hosts, restore };
  }

  /** Records the job before it writes anything, so that a killed run leaves nothing unknown. */
  async begin(): Promise<void> {
    this.#session.requireLocks();
    await this.#update(async (machine) => {
      if (this.recordOf(machine) && isUnfinished(this.#earlier)) return undefined;
      const record = this.#newRecord(machine);
      await saveRecord(machine, record);
      return record;
    });
  }

  async #block(machine: Machine, record: JobRecord, { hosts, elsewhere }: AllDependents): Promise<JobRecord> {
    const found = hosts.find((each) => keyOf(each.machine) === keyOf(machine)) as Dependents;
    const { held, restarted } = withEarlier(found, record.units);
    const blocking = {
      ...record,
      units: { ...record.units, held, restarted },
      isPatroniElsewhere: elsewhere.length > 0,
    };
    this.#session.say(await block(machine, blocking));
    return blocking;
  }

  /** Keeps the held units from starting, and etcd too, except on the hosts that `serving` has. */
  async block(clients: AllDependents, serving: readonly Machine[] = []): Promise<void> {
    this.#session.requireLocks();
    const unfinished = this.#earlier?.exchanges.filter(({ phase }) => phase !== "finished") ?? [];
    const exchanges = unfinished.map(({ exchange }) => exchange);
    await this.#update(async (machine) => {
      const fresh = this.#newRecord(machine);
      const earlier = this.recordOf(machine);
      const unit = await showUnit(machine.host, machine.runner.unit.name);
      const ran = [...new Set([...fresh.units.ran, ...(unit.isRunning ? [unit.name] : [])])];
      const record = {
        ...fresh,
        isBlocked: !serving.some((each) => keyOf(each) === keyOf(machine)),
        units: { ...fresh.units, ran },
        exchanges,
        planned: earlier?.isBlocked && !fresh.restore ? earlier.planned : undefined,
      };
      return this.#block(machine, record, clients);
    });
  }

  /** Adds the units that a later search has found. */
  hold(clients: AllDependents): Promise<void> {
    return this.#update((machine) => {
      const fresh = this.#newRecord(machine);
      const exchanges = this.#earlier?.exchanges.map(({ exchange }) => exchange);
      return this.#block(
        machine,
        { ...(this.recordOf(machine) ?? { ...fresh, exchanges }), hosts: fresh.hosts },
        clients,
      );
    });
  }

  /**
   * A leader that still sees its followers tries for 7 s to hand over, and systemd waits for that. So it stops last.
   * @throws HostError if an etcd has outlived its stop
   */
  async stop(
    machines: readonly Machine[],
    { leader, keepsData }: { readonly leader: string | undefined; readonly keepsData: boolean },
  ): Promise<void> {
    const isLast = (each: Machine): boolean => "unit" in each.runner.source && idOf(each) === leader;
    for (const group of [machines.filter((each) => !isLast(each)), machines.filter(isLast)]) {
      this.#session.signal.throwIfAborted();
      await onAll(group, (machine) => stopMember(this.#session, uninterrupted(machine), { keepsData }));
    }
  }

  /**
   * Records the exchange on all hosts, and then carries it out. Returns the directories with the old data.
   * @param plannedFor returns what a recovery adds to a host's record
   */
  async exchange(
    planned: Exchange,
    members: readonly Built[],
    plannedFor: (machine: Machine) => JobRecord["planned"] = () => undefined,
  ): Promise<(string | undefined)[]> {
    const { restored } = planned.plan.anyMachine;
    const isSame = ({ plan }: Exchange): boolean => plan.anyMachine.restored === restored;
    const resumed = this.#earlier?.exchanges.find(({ exchange, phase }) => isSame(exchange) && phase !== "finished");
    const oldIds = Object.fromEntries(members.map(({ machine, oldId }) => [machine.name, oldId]));
    const exchange = { ...planned, oldIds: resumed ? resumed.exchange.oldIds : oldIds };

    this.#session.requireLocks();
    if (!resumed) this.#unsent = exchange;
    await this.#update(async (machine) => {
      const earlier = this.recordOf(machine) as JobRecord;
      const exchanges = [...(earlier.exchanges ?? []).filter((each) => !isSame(each)), exchange];
      const record = { ...earlier, exchanges, planned: plannedFor(machine) };
      await saveRecord(machine, record);
      return record;
    });
    this.#unsent = undefined;
    const addresses = members.map(({ machine }) => machine.address).join(", ");
    this.#session.say(members.length > 0 && sentence(`Restoring ${addresses}`));
    return onAll(members, (member) => exchangeOn(this.#session, member, exchange));
  }

  /** Lets etcd start on all hosts. The restore has taken the place of any earlier job. */
  async unblockMembers(): Promise<void> {
    await onAll(this.#machines, async (machine) => {
      const earlier = this.recordOf(machine) as JobRecord;
      const record = { ...earlier, isBlocked: false, exchanges: earlier.exchanges?.slice(-1) };
      await onAll([liftBlocks(machine, record), saveRecord(machine, record)], (step) => step);
    });
  }
}

/** Returns the directory with the old data. */
export async function exchangeOn(
  session: Session,
  { machine, droppedKeys }: Omit<Built, "oldId">,
  { plan }: Exchange,
): Promise<string | undefined> {
  const { earlierKeptDir, keptDir } = await exchangeMember(uninterrupted(machine), plan.anyMachine);
  const kept = earlierKeptDir ?? keptDir;
  const dropped = droppedKeys ? `, without ${keyCountText(droppedKeys)} with short leases` : "";
  session.say(sentence(`Restored ${machine.address}${dropped}.${kept ? ` The old data is in ${kept}.` : ""}`));
  return kept;
}
