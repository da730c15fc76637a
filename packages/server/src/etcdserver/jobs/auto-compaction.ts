/**
 * Automatic compaction. Mode periodic keeps about the last `retention` milliseconds of history; mode revision keeps the
 * last `retention` revisions. Only the leader compacts; in mode periodic, the other members also sample the revision,
 * so that a new leader knows the history.
 */
import { EtcdError } from "@etcd-ts/client/wire";
import { goDuration } from "../../lib/go-format.ts";
import type { Environment } from "../environment.ts";

const HOUR_MS = 3_600_000;
const REVISION_INTERVAL_MS = 300_000;
const SAMPLES_PER_INTERVAL = 10;

export interface AutoCompactionDeps extends Pick<Environment, "clock" | "logger"> {
  readonly mode: "periodic" | "revision";
  /** Milliseconds, or revisions. */
  readonly retention: number;
  currentRevision(): number;
  isLeader(): boolean;
  compact(revision: number): Promise<unknown>;
}

/** Runs until the signal is aborted. */
export function runAutoCompaction(deps: AutoCompactionDeps, signal: AbortSignal): Promise<void> {
  return deps.mode === "periodic" ? runPeriodic(deps, signal) : runRevision(deps, signal);
}

/**
 * Samples the revision ten times per interval and keeps the samples of one period. Compacts to the oldest sample, first
 * after a full period and then once per interval. A failed compaction is retried at the next sample.
 */
async function runPeriodic(deps: AutoCompactionDeps, signal: AbortSignal): Promise<void> {
  const periodMs = deps.retention;
  const intervalMs = Math.min(periodMs, HOUR_MS);
  const sampleMs = intervalMs / SAMPLES_PER_INTERVAL;
  const samplesMax = Math.floor(periodMs / sampleMs) + 1;
  const samples: number[] = [deps.currentRevision()];
  let dueMs = deps.clock.monotonicMs() + periodMs;
  for await (const _tick of deps.clock.every(sampleMs, signal)) {
    samples.push(deps.currentRevision());
    if (samples.length > samplesMax) samples.shift();
    const now = deps.clock.monotonicMs();
    if (now < dueMs || !deps.isLeader()) continue;
    const revision = samples[0] as number; // never empty
    if (await compact(deps, revision, sampleMs, signal)) dueMs = now + intervalMs;
  }
}

async function runRevision(deps: AutoCompactionDeps, signal: AbortSignal): Promise<void> {
  let previous = 0;
  for await (const _tick of deps.clock.every(REVISION_INTERVAL_MS, signal)) {
    const revision = deps.currentRevision() - deps.retention;
    if (!deps.isLeader() || revision <= 0 || revision === previous) continue;
    if (await compact(deps, revision, REVISION_INTERVAL_MS, signal)) previous = revision;
  }
}

/** Compacts, logs the outcome, and returns whether it succeeded. `retryMs` is only for the log. */
async function compact(
  deps: AutoCompactionDeps,
  revision: number,
  retryMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  const { clock, logger, mode, retention } = deps;
  const startMs = clock.monotonicMs();
  const fields =
    mode === "periodic"
      ? { revision, "compact-period": goDuration(retention) }
      : { revision, "revision-compaction-retention": retention };
  logger.info(`starting auto ${mode} compaction`, fields);
  try {
    await deps.compact(revision);
  } catch (error) {
    // Compacted counts as success: another compaction has already reached that revision.
    if (!(error instanceof EtcdError && error.kind === "Compacted")) {
      if (signal.aborted) return false;
      logger.warn(`failed auto ${mode} compaction`, { ...fields, "retry-interval": goDuration(retryMs), error });
      return false;
    }
  }
  logger.info(`completed auto ${mode} compaction`, { ...fields, took: goDuration(clock.monotonicMs() - startMs) });
  return true;
}
