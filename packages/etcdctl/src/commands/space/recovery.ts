// Carries out the plan of `space recover`: compacts, defragments and disarms.
import { AlarmType, KV } from "@etcd-ts/client/wire";
import { report, sentence } from "@etcd-ts/cli";
import { shortDiskNotes } from "./short-disks.ts";
import { disarm, listAlarms } from "../../members/alarms.ts";
import type { Connected } from "../../context.ts";
import { kindOf, withConsequence } from "../../errors.ts";
import { Defragmentation, type DefragmentOptions, lacksDiskSpace } from "../../maintenance/defragment.ts";
import { compact } from "../../maintenance/idle.ts";
import { type MaintainedCluster, NOTHING_CHANGED, type Step } from "../../maintenance/plan.ts";
import type { Answering, Survey } from "../../maintenance/survey.ts";
import { haveRoom, quotaText, ROOM_PERCENT } from "../../members/quota.ts";
import { fullOfMarkers, noRoomNote, stillFull, stillRefuses } from "./recover-advice.ts";
import { canRecover, quotaIn, type RecoveryPlan } from "./recover-plan.ts";
import { bytesOfFewKeys } from "./remainder.ts";

type RecoveryOptions = Pick<DefragmentOptions, "io" | "log" | "handover">;

export class Recovery {
  readonly turns: Defragmentation;
  /** The number of alarms that have been disarmed. */
  disarmed = 0;
  isCompacted = false;
  readonly #cluster: MaintainedCluster;
  readonly #plan: RecoveryPlan;
  readonly #options: RecoveryOptions;
  /** Members whose disk has no room for a defragmentation. */
  readonly #withoutRoom = new Set<bigint>();

  constructor(cluster: MaintainedCluster, plan: RecoveryPlan, options: RecoveryOptions) {
    this.#cluster = cluster;
    this.#plan = plan;
    this.#options = options;
    this.turns = new Defragmentation(cluster, {
      io: options.io,
      log: options.log,
      handover: options.handover,
      goal: { kind: "recover", alarmPercent: plan.hasAlarm ? plan.share : undefined },
      isTolerated: (voter, error) => this.#isTolerated(voter, error),
    });
  }

  async run(): Promise<void> {
    if (this.#plan.mayKeepHistory) {
      await this.#defragment(this.#plan.found.voters, { maySkip: true });
      if (!this.#cluster.latest.voters.some((voter) => this.#lacksRoom(voter))) {
        await this.#disarm([]);
        return;
      }
      this.turns.skipped.length = 0;
    }

    await this.#compact();
    await this.#defragment(this.#plan.found.voters, { maySkip: true });
    const needed = await this.#disarm(this.turns.skipped);
    if (needed.length === 0) return;

    await this.#defragment(needed, { maySkip: false });
    await this.#disarm([]);
  }

  #compact(): Promise<void> {
    const { revision, hasAlarm } = this.#plan;
    let isSent = false;
    const step: Step = {
      title: "compacting",
      ifStopped: () =>
        isSent ? `the history may be compacted${hasAlarm ? ", and the alarm remains" : ""}` : NOTHING_CHANGED,
      run: async () => {
        isSent = true;
        await compact(this.#cluster.connected, revision);
        this.isCompacted = true;
        this.#options.log(`compacted up to revision ${revision}`);
      },
    };
    return this.#take(step, `removing the history up to revision ${revision}`);
  }

  async #defragment(voters: readonly Answering[], options: { readonly maySkip: boolean }): Promise<void> {
    for (const step of this.turns.steps(voters, options)) await this.#take(step);
  }

  /**
   * Returns those of the skipped members that must be defragmented after all, because the cluster is still full.
   * @throws ExitError if it is full, and none of them would help
   */
  #disarm(skipped: readonly Answering[]): Promise<readonly Answering[]> {
    const areAllDone = this.turns.done.size === this.#plan.found.voters.length;
    return this.#take({
      title: "disarming the alarm",
      ifStopped: () =>
        `the history is ${this.isCompacted ? "compacted" : "kept"}${areAllDone ? " and the members are defragmented" : ""}`,
      run: async (found) => {
        const full = found.voters.find((voter) => this.#lacksRoom(voter));
        if (full) return this.#shrinkable(skipped, full);

        const { connected } = this.#cluster;
        // Other members may have raised the alarm in the meantime.
        for (const alarm of await spaceAlarms(connected)) {
          await disarm(connected, alarm);
          this.disarmed++;
        }
        // Even the test request would make a full learner raise the alarm again.
        return this.#plan.warnings.length > 0 ? [] : this.#testWrites(found, skipped);
      },
    });
  }

  #lacksRoom(voter: Answering): boolean {
    const { hasAlarm, share } = this.#plan;
    const quota = quotaIn(this.#plan, voter);
    return hasAlarm && quota !== undefined && !haveRoom([{ size: voter.status.dbSize, quota }], share);
  }

  /** Returns the skipped members that would shrink. @throws ExitError about the full member if there is none */
  async #shrinkable(skipped: readonly Answering[], full: Answering): Promise<readonly Answering[]> {
    // All members have the same data, so one that etcd has rewritten shows the size that another would get.
    const rewritten = [...this.turns.done].filter(([id]) => !this.#plan.facts.get(id)?.isOwnServer);
    const chosen = skipped.filter(({ status }) => rewritten.some(([, { afterBytes }]) => afterBytes < status.dbSize));
    if (chosen.length > 0) return chosen;

    const quota = quotaIn(this.#plan, full);
    if (this.#withoutRoom.has(full.member.id))
      throw stillFull(full, quotaText(quota), ". First free space on its disk, so that the defragmentation fits");

    const isSkipped = skipped.some(({ member }) => member.id === full.member.id);
    // A low --below can also fail a database that is nearly empty.
    const isNearQuota = !haveRoom([{ size: full.status.dbSize, quota }], ROOM_PERCENT);
    const keyBytes = isNearQuota ? await bytesOfFewKeys(this.#cluster.connected, full.status.dbSize) : undefined;
    if (keyBytes !== undefined) throw fullOfMarkers(full, { quota, keyBytes, isSkipped });
    const gaps =
      ". If `etcdctl space` shows far less than that size, its pages have gaps, which `etcdctl defrag` closes";
    throw stillFull(full, quotaText(quota), isSkipped ? gaps : "");
  }

  /** If a voter refuses writes, returns the skipped members whose quota is unknown. @throws ExitError if there is none */
  async #testWrites({ voters, learners }: Survey, skipped: readonly Answering[]): Promise<readonly Answering[]> {
    const { connected } = this.#cluster;
    for (const voter of voters) {
      if (await acceptsWrites(connected, voter.endpoint)) continue;
      const unknown = skipped.filter((each) => quotaIn(this.#plan, each) === undefined);
      if (unknown.length > 0) return unknown;

      const owners = (await spaceAlarms(connected)).map(({ memberId }) => memberId);
      const owner = [...learners, ...voters].find(({ member }) => owners.includes(member.id)) ?? voter;
      throw stillRefuses(owner, await this.#cluster.factsOf(owner));
    }
    return [];
  }

  /** The compaction alone can make room on the disk of a member of etcd-ts, which survives the failure. */
  #isTolerated({ member, endpoint }: Answering, error: unknown): boolean {
    if (!this.#plan.facts.get(member.id)?.isOwnServer || !lacksDiskSpace(error)) return false;
    this.#options.io.err.write(noRoomNote(endpoint));
    this.#withoutRoom.add(member.id);
    return true;
  }

  /** @param activity what the command says that it waits for, if the step is slow */
  #take<T>(step: Step<T>, activity = step.title): Promise<T> {
    const say = (text: string): void => report(this.#options.io.err, sentence(text));
    return this.#cluster.take(step, canRecover, () => {
      say(`Waiting: still ${activity}.`);
      void shortDiskNotes(this.#cluster.connected, this.#plan.found.voters).then((notes) => notes.forEach(say));
    });
  }
}

/**
 * Sends a put in the branch of a transaction that is never taken. The member checks it against the alarm and its quota, and
 * raises the alarm if it is full, but no key or revision changes.
 */
async function acceptsWrites({ client, timeoutMs }: Connected, endpoint: string): Promise<boolean> {
  const put = { request: { kind: "requestPut", value: { key: Buffer.from("health") } } } as const;
  try {
    await client.call(KV.methods.txn, { failure: [put] }, { timeoutMs, endpoint });
    return true;
  } catch (error) {
    if (kindOf(error) === "NoSpace") return false;
    throw withConsequence(error, "the alarm is disarmed, but it is unknown whether writes are accepted");
  }
}

export const spaceAlarms = async (connected: Connected) =>
  (await listAlarms(connected)).alarms.filter(({ alarm }) => alarm === AlarmType.NoSpace);
