/**
 * Automatic defragmentation. Members take turns without a lock that could outlive its holder: a member first announces
 * its claim, then asks all others, and starts only if all answer and none claims or runs. Of two that claim at once, at
 * least one sees the other. A member that dies or is cut off does not answer, which keeps all others from starting.
 */
import type { DatabaseSizes, Rule } from "@etcd-ts/formats/defrag-rule";
import { hexId } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { goDuration, humanBytes } from "../../lib/go-format.ts";
import type { Logger } from "../../lib/log.ts";
import type { Registry } from "../../lib/metrics.ts";
import type { Random } from "../../lib/random.ts";
import type { DefragTurn, TurnReport } from "./turn.ts";

const CHECK_MS_MIN = 200;
const CHECK_MS_MAX = 5000;
/** Left free for the next segment of the WAL. */
const RESERVE_BYTES = 64 * 1024 * 1024;
/** The new file also takes the writes that arrive during the copy. */
const COPY_FACTOR = 1.2;
/** About what is free right after a run. */
const LEFT_FREE_BYTES = 64 * 1024;
/** A run that would leave the rule true must release this share of the file, and GAIN_BYTES_MIN. */
const GAIN_SHARE_MIN = 0.05;
const GAIN_BYTES_MIN = 1024 * 1024;

const REASONS = ["no-gain", "window", "pause", "compaction", "disk", "unhealthy", "turn"] as const;

/** Why a member whose rule is true does not start. */
interface Obstacle {
  readonly reason: (typeof REASONS)[number];
  readonly detail: string;
}

export interface OtherMember {
  readonly id: bigint;
  /** Undefined if it does not answer, or is being repaired. */
  readonly answer: (TurnReport & { readonly isDamaged: boolean }) | undefined;
}

export interface AutoDefragDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: Registry;
  readonly memberId: bigint;
  readonly rule: Rule;
  readonly pauseMs: number;
  readonly turn: DefragTurn;
  isInWindow(timeMs: number): boolean;
  sizes(): DatabaseSizes;
  isCompacting(): boolean;
  /** Returns the size of the pages in use, which a defragmentation copies. */
  copiedBytes(): number;
  freeDiskBytes(): number | undefined;
  /** Returns what this member knows to be wrong with itself or the cluster. */
  trouble(): string | undefined;
  askOthers(): Promise<readonly OtherMember[]>;
  /** Rejects unless the cluster commits an entry, and every member applies it in time. */
  probe(): Promise<void>;
  defragment(): Promise<void>;
}

export class AutoDefrag {
  readonly #deps: AutoDefragDeps;
  readonly #runs;
  readonly #waiting;
  #obstacle: Obstacle | undefined;

  constructor(deps: AutoDefragDeps) {
    this.#deps = deps;
    const { metrics } = deps;
    this.#runs = metrics.labelled(
      "counter",
      "etcd_ts_auto_defrag_runs_total",
      "Automatic defragmentations, by result.",
    );
    this.#waiting = metrics.labelled(
      "gauge",
      "etcd_ts_auto_defrag_waiting",
      "1 for the reason why the member does not defragment although its rule is true.",
    );
    for (const result of ["ok", "failed"]) this.#runs.add({ result }, 0);
    this.#report(undefined);
  }

  /** Runs until `stop` is aborted. */
  async run(stop: AbortSignal): Promise<void> {
    const { clock, pauseMs, random } = this.#deps;
    const intervalMs = Math.min(CHECK_MS_MAX, Math.max(CHECK_MS_MIN, Math.floor(pauseMs / 4)));
    for (;;) {
      // The jitter separates members that have claimed at the same moment.
      await clock.sleep(intervalMs / 2 + random.below(intervalMs), stop).catch(() => {});
      if (stop.aborted) return;
      await this.check(stop);
    }
  }

  /** Defragments if the rule is true or a run is requested, and nothing stands in the way. */
  async check(stop: AbortSignal): Promise<void> {
    const { rule, sizes, turn } = this.#deps;
    const isWanted = turn.isRequested || rule(sizes());
    let obstacle = isWanted ? this.#ownObstacle() : undefined;
    turn.stage = isWanted && !obstacle ? "due" : "idle";
    if (turn.stage === "due") obstacle = (await this.#othersObstacle()) ?? (await this.#claim());
    if (stop.aborted) return;
    this.#report(obstacle);
    if (isWanted && !obstacle) await this.#defragment();
  }

  #ownObstacle(): Obstacle | undefined {
    const deps = this.#deps;
    const { size, used, free, quota } = deps.sizes();
    if (!deps.isInWindow(deps.clock.nowMs())) return { reason: "window", detail: "outside the maintenance window" };
    const resting = this.#notRested("this member", deps.turn.report);
    if (resting) return resting;
    const staysTrue = deps.rule({ size: used + LEFT_FREE_BYTES, used, free: LEFT_FREE_BYTES, quota });
    if (staysTrue && free < Math.max(GAIN_BYTES_MIN, size * GAIN_SHARE_MIN)) {
      return { reason: "no-gain", detail: "a run would release little, and leave the rule true" };
    }
    const trouble = deps.trouble();
    if (trouble !== undefined) return { reason: "unhealthy", detail: trouble };
    if (deps.isCompacting()) return { reason: "compaction", detail: "a compaction is still freeing space" };
    const neededBytes = Math.ceil(deps.copiedBytes() * COPY_FACTOR) + RESERVE_BYTES;
    if ((deps.freeDiskBytes() ?? neededBytes) >= neededBytes) return undefined;
    return { reason: "disk", detail: `the disk of the data directory has less than ${humanBytes(neededBytes)} free` };
  }

  #notRested(who: string, { stage, restedMs }: TurnReport): Obstacle | undefined {
    const { pauseMs } = this.#deps;
    if (stage === "running") return { reason: "turn", detail: `${who} is defragmenting` };
    if (restedMs >= pauseMs) return undefined;
    return { reason: "pause", detail: `${who} was defragmented less than ${goDuration(pauseMs)} ago` };
  }

  async #othersObstacle(): Promise<Obstacle | undefined> {
    const { askOthers, memberId, turn } = this.#deps;
    const others = await askOthers();
    const ownMs = turn.report.restedMs;
    let obstacle: Obstacle | undefined;
    for (const { id, answer } of others) {
      const who = `member ${hexId(id)}`;
      if (!answer) return { reason: "unhealthy", detail: `${who} does not answer, or is being repaired` };
      if (answer.isDamaged) return { reason: "unhealthy", detail: `${who} has a damaged database` };
      obstacle = this.#notRested(who, answer) ?? obstacle;
      // The one that has waited longest goes first, so that a busy member cannot take every turn.
      const isAhead = answer.restedMs > ownMs || (answer.restedMs === ownMs && id < memberId);
      if (answer.stage === "claiming" || (answer.stage === "due" && isAhead)) {
        obstacle ??= { reason: "turn", detail: `${who} goes first` };
      }
    }
    return obstacle;
  }

  /** Leaves the claim standing if there is no obstacle. */
  async #claim(): Promise<Obstacle | undefined> {
    const { probe, turn } = this.#deps;
    turn.stage = "claiming";
    // After the probe, this member also knows of every member that was added before it.
    const obstacle = await probe().then(
      async () => (await this.#othersObstacle()) ?? this.#ownObstacle(),
      (error: Error): Obstacle => ({ reason: "unhealthy", detail: error.message }),
    );
    if (obstacle) turn.stage = "due";
    return obstacle;
  }

  async #defragment(): Promise<void> {
    const { clock, defragment, logger, sizes, turn } = this.#deps;
    const { size, free } = sizes();
    const startMs = clock.monotonicMs();
    logger.info("starting automatic defragmentation", { "size-bytes": size, "free-bytes": free });
    try {
      await defragment();
      const after = sizes();
      this.#runs.add({ result: "ok" });
      logger.info("finished automatic defragmentation", {
        "size-bytes": after.size,
        "released-bytes": Math.max(0, size - after.size),
        took: goDuration(clock.monotonicMs() - startMs),
      });
    } catch (error) {
      this.#runs.add({ result: "failed" });
      logger.warn("automatic defragmentation failed", { error });
    }
    turn.lastRunMs = clock.monotonicMs();
    turn.stage = "idle";
  }

  /** Logs an obstacle when it is new. */
  #report(obstacle: Obstacle | undefined): void {
    const isSame =
      obstacle?.reason === "disk" ? this.#obstacle?.reason === "disk" : obstacle?.detail === this.#obstacle?.detail;
    this.#obstacle = obstacle;
    for (const reason of REASONS) this.#waiting.set({ reason }, Number(reason === obstacle?.reason));
    if (!obstacle || isSame) return;
    const level = obstacle.reason === "disk" || obstacle.reason === "unhealthy" ? "warn" : "info";
    this.#deps.logger[level]("automatic defragmentation is waiting", { ...obstacle });
  }
}
