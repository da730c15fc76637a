// `backup run`: repeats the recorder's rounds, and decides which failures end the command.
import { setTimeout as delay } from "node:timers/promises";
import { badArgs, ERROR, ExitError, terminalText } from "@etcd-ts/cli";
import { Repository, timeText } from "@etcd-ts/backup";
import type { CommandContext } from "../../context.ts";
import { errorText, isRefused, isTransient, withConsequence } from "../../errors.ts";
import { INTERRUPTED } from "../../exit.ts";
import { type Figures, serveMetrics } from "./metrics.ts";
import { outageText } from "./outage.ts";
import { Recorder } from "./recorder.ts";
import { findResumption } from "./resume.ts";
import { WriterLock } from "./writer-lock.ts";

/** The writer must refresh its lock well before another may take over. */
const INTERVAL_MS_MAX = 10_000;
/** Pause between the rounds of --once, and between two looks at the watch's buffer. */
const SHORT_PAUSE_MS = 20;
/** A failure that continues is logged again after this long. */
const REPEAT_LOG_MS = 60_000;
/** With --once, this many failed rounds in a row end the command. */
const ONCE_FAILURES_MAX = 3;

function intervalsOf({ flags }: CommandContext) {
  const [intervalMs, baseIntervalMs, hashIntervalMs] = ["flush", "base", "hash"].map((name) => {
    const ms = flags.milliseconds(`${name}-interval`);
    if (ms <= 0) throw badArgs(`--${name}-interval must be positive`);
    return ms;
  }) as [number, number, number];
  if (intervalMs > INTERVAL_MS_MAX) throw badArgs(`--flush-interval may be at most ${INTERVAL_MS_MAX / 1000}s`);
  return { intervalMs, baseIntervalMs, hashIntervalMs };
}

/** With --user, this logs in, and so fails if the cluster does not answer. */
const connect = (context: CommandContext) =>
  context.connectFully({ isProbe: true }).catch(async (error: unknown) => {
    if (!(error instanceof ExitError) || !isTransient(error)) throw error;
    throw new ExitError(error.exitCode, outageText(error, await context.endpoints()), { cause: error });
  });

export async function runBackup(context: CommandContext, location: string): Promise<void> {
  const { flags, io } = context;
  const intervals = intervalsOf(context);
  const isOnce = flags.bool("once");
  const figures = {
    startMs: Date.now(),
    durableMs: 0,
    goodMs: 0,
    baseMs: 0,
    revision: 0,
    clusterRevision: 0,
    errors: 0,
    gaps: 0,
  };
  using _metrics = await serveMetrics(flags.string("listen-metrics"), (): Figures => figures);
  await using connected = await connect(context);
  const place = { location, s3Endpoint: flags.string("s3-endpoint") };
  const repository = await Repository.openForWriting(place, flags.list("recipient"));
  const lock = await WriterLock.acquire(repository);
  const stop = io.catchSignals();
  const log = (line: string): void => io.err.write(`${timeText(Date.now())} ${terminalText(line)}\n`);
  let logged = { text: "", atMs: 0 };
  const warn = (error: unknown): void => {
    figures.errors++;
    const text = errorText(error);
    if (text === logged.text && io.now() - logged.atMs < REPEAT_LOG_MS) return;
    logged = { text, atMs: io.now() };
    log(`warning: ${text}`);
  };
  try {
    await repository.store.removeUnfinished().catch(warn);
    const resumption = await findResumption(repository);
    if (resumption.last) log(`continuing after revision ${resumption.last.header.lastRevision}`);
    await using recorder = new Recorder({ ...intervals, isOnce, connected, repository, lock, log, warn }, resumption);
    const measure = (): void => {
      const { base, revision, clusterRevision, chainsBegun } = recorder;
      const durableMs = lock.head?.untilMs ?? 0;
      const gaps = Math.max(0, chainsBegun - (resumption.nextChain === 1 ? 1 : 0));
      Object.assign(
        figures,
        { revision, clusterRevision, durableMs, gaps },
        base && { goodMs: durableMs, baseMs: base.timeMs },
      );
    };
    let hasWorked = false;
    for (let failures = 0; !stop.aborted; ) {
      const startMs = io.now();
      try {
        const isCaughtUp = await recorder.round();
        if (failures > 0 && isCaughtUp) log(`up to date again at revision ${recorder.revision}`);
        if (isCaughtUp) failures = 0;
        hasWorked ||= recorder.base !== undefined && isCaughtUp;
        if (isOnce && isCaughtUp && recorder.isSettled) break;
      } catch (error) {
        if (error instanceof ExitError) throw error;
        const refusal = isRefused(error) && withConsequence(error, "a backup needs a user with the role root");
        if (refusal && !hasWorked) throw refusal;
        failures++;
        if (!isOnce) warn(refusal || error);
        else if (failures >= ONCE_FAILURES_MAX || recorder.isWaitingToRetry) throw refusal || error;
      }
      measure();
      const endMs = startMs + (isOnce && failures === 0 ? 0 : intervals.intervalMs);
      do await delay(SHORT_PAUSE_MS);
      while (io.now() < endMs && !stop.aborted && !(recorder.isFull && failures === 0));
    }
    await recorder.finish();
    if (!recorder.base) throw new ExitError(stop.aborted ? INTERRUPTED : ERROR, "stopped before a base was complete");
    if (isOnce && stop.aborted) throw new ExitError(INTERRUPTED, `interrupted at revision ${recorder.revision}`);
    io.out.write(`Backed up to revision ${recorder.revision} in ${terminalText(location)}\n`);
  } finally {
    // If this fails, the next writer waits until the lock is stale.
    await lock.refresh(true).catch(() => {});
  }
}
