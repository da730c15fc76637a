// Takes the lock, repeats the recorder's rounds, and decides which failures end the backup.
import { setTimeout as delay } from "node:timers/promises";
import { ERROR, ExitError } from "@etcd-ts/cli";
import type { WriterState } from "../index.ts";
import { Housekeeper, type HousekeeperOptions } from "./housekeeper.ts";
import { LockedError, WriterLock } from "./lock.ts";
import type { Figures } from "./figures.ts";
import { Recorder, type RecorderOptions } from "./recorder.ts";
import { findResumption } from "./resume.ts";
import { standBy } from "./standby.ts";

/** Pause between the rounds of a single run, and between two looks at the watch's buffer. */
const SHORT_PAUSE_MS = 20;
/** In a single run, this many failed rounds in a row end it. */
const ONCE_FAILURES_MAX = 3;

export interface WriterOptions extends Omit<RecorderOptions, "lock" | "onLoss">, HousekeeperOptions {
  /** Waits for another writer, instead of refusing. */
  readonly isStandby: boolean;
  readonly stop: AbortSignal;
  /** Is kept up to date. */
  readonly figures: Figures;
}

export interface Outcome {
  readonly revision: number;
  readonly hasBase: boolean;
}

/** Returns undefined if it is told to stop while it stands by. */
export async function writeBackup(options: WriterOptions): Promise<Outcome | undefined> {
  const { repository, isStandby, figures } = options;
  const observe = ({ head, ages, verified }: WriterState): void =>
    void Object.assign(figures, ages, { durableMs: head?.untilMs ?? 0, ...verificationFigures(verified) });
  figures.baseIntervalMs = options.baseIntervalMs;
  for (;;) {
    const lock = isStandby ? await standBy({ ...options, observe }) : await WriterLock.acquire(repository);
    if (!lock) return undefined;
    figures.isActive = true;
    try {
      return await writeWith(lock, options);
    } catch (error) {
      if (!isStandby || !(error instanceof LockedError)) throw error;
      options.log(error.message);
    } finally {
      Object.assign(figures, { isActive: false, hasPruneFailed: false, revision: 0, clusterRevision: 0 });
      // If this fails, the next writer waits until the lock is stale.
      await lock.refresh(true).catch(() => {});
    }
  }
}

async function writeWith(lock: WriterLock, options: WriterOptions): Promise<Outcome> {
  const { repository, cluster, isOnce, stop, figures, log, warn } = options;
  await repository.store.removeUnfinished().catch(warn);
  const resumption = await findResumption(repository);
  if (resumption.last) log(`continuing after revision ${resumption.last.header.lastRevision}`);
  if (resumption.last) cluster.stayWith(resumption.last.header.clusterId, lock.members);
  if (repository.descriptionError) warn(repository.descriptionError);
  const onLoss = (loss: string): void => {
    figures.losses++;
    warn(new Error(loss));
  };
  await using recorder = new Recorder({ ...options, lock, onLoss }, resumption);
  await using housekeeper = new Housekeeper(options, lock);
  const earlierGaps = figures.gaps;
  const measure = (): void => {
    const { base, revision, clusterRevision, chainsBegun } = recorder;
    const durableMs = lock.head?.untilMs ?? 0;
    const gaps = earlierGaps + Math.max(0, chainsBegun - (resumption.nextChain === 1 ? 1 : 0));
    Object.assign(figures, { revision, clusterRevision, durableMs, gaps, ...verificationFigures(lock.verified) });
    figures.hasPruneFailed = housekeeper.hasPruneFailed;
    if (base) Object.assign(figures, { goodMs: durableMs, baseMs: base.timeMs });
    lock.ages = { goodMs: figures.goodMs, baseMs: figures.baseMs };
  };
  /** Returns whether it has more to do. */
  const keepHouse = (): boolean => {
    try {
      const { base, isSettled, hasHash } = recorder;
      return !base || (isOnce && !isSettled) || housekeeper.tick(base, hasHash);
    } catch (error) {
      if (isOnce) throw new ExitError(ERROR, (error as Error).message, { cause: error });
      warn(error);
      if (housekeeper.damaged) recorder.distrust(housekeeper.damaged);
      return true;
    }
  };
  let hasWorked = false;
  for (let failures = 0; !stop.aborted;) {
    const startMs = performance.now();
    try {
      const isCaughtUp = await recorder.round();
      if (failures > 0 && isCaughtUp) log(`up to date again at revision ${recorder.revision}`);
      if (isCaughtUp) failures = 0;
      lock.problem = undefined;
      hasWorked ||= recorder.base !== undefined && isCaughtUp;
      if (isCaughtUp && !keepHouse() && isOnce) break;
    } catch (error) {
      if (error instanceof ExitError) throw error;
      const refusal = cluster.refusal(error);
      if (refusal && !hasWorked) throw refusal;
      failures++;
      lock.problem = cluster.errorText(refusal ?? error);
      // A base ends by itself if its member fails, and may be all that keeps the member from answering.
      if (!isOnce || recorder.isSavingBase) warn(refusal ?? error);
      else if (failures >= ONCE_FAILURES_MAX || recorder.isWaitingToRetry) throw refusal ?? error;
    }
    measure();
    const endMs = startMs + (isOnce && failures === 0 ? 0 : options.intervalMs);
    do await delay(SHORT_PAUSE_MS);
    while (performance.now() < endMs && !stop.aborted && !(recorder.isFull && failures === 0));
  }
  await recorder.finish();
  return { revision: recorder.revision, hasBase: recorder.base !== undefined };
}

function verificationFigures(verified: WriterState["verified"]) {
  return { verifiedMs: verified?.cleanMs ?? 0, hasVerificationFailed: verified?.problem !== undefined };
}
