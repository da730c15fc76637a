// Progress of commands that read or write whole databases:
//
//     restoring  [=========>                    ]  31%  412 MB of 1.3 GB  388 MB/s  2 s left
import { bar, humanBytes, startProgress } from "@etcd-ts/cli";
import type { Progress } from "@etcd-ts/server/storage";
import type { ToolIo } from "./context.ts";

const UPDATE_INTERVAL_MS = 100;
/** Number of calls between two checks of the clock; a scan reports every row. */
const CALLS_PER_CHECK = 64;
/** A job that writes reports only every few megabytes, so this much progress also leads to a check. */
const BYTES_PER_CHECK = 2 ** 20;

type OnProgress = (progress: Progress) => void;

/** Runs `run` and shows its progress if standard error is a terminal. */
export async function withProgress<T>(
  io: ToolIo,
  run: (onProgress: OnProgress | undefined) => T | Promise<T>,
): Promise<T> {
  if (!io.err.isTerminal) return run(undefined);
  const spinner = await startProgress(io, "");
  try {
    return await run(throttled((text) => spinner.update(text)));
  } finally {
    spinner.stop();
  }
}

/** Formats progress reports as lines, at most one per {@link UPDATE_INTERVAL_MS}. */
export function throttled(show: (line: string) => void, nowMs: () => number = () => performance.now()): OnProgress {
  let phase = "";
  let phaseStartMs = 0;
  let shownMs = 0;
  let calls = 0;
  let checkedBytes = 0;
  return (progress) => {
    if (progress.what !== phase) {
      phase = progress.what;
      phaseStartMs = nowMs();
      calls = 0;
    }
    if (calls++ % CALLS_PER_CHECK !== 0 && progress.doneBytes - checkedBytes < BYTES_PER_CHECK) return;
    checkedBytes = progress.doneBytes;
    const now = nowMs();
    if (now - shownMs < UPDATE_INTERVAL_MS) return;
    shownMs = now;
    show(progressLine(progress, now - phaseStartMs));
  };
}

export function progressLine({ what, doneBytes, totalBytes }: Progress, elapsedMs: number): string {
  const perSecond = elapsedMs > 0 ? Math.round((doneBytes * 1_000) / elapsedMs) : 0;
  if (totalBytes === 0) return `${what}  ${humanBytes(doneBytes)}  ${humanBytes(perSecond)}/s`;
  const left = perSecond > 0 ? `  ${timeText((totalBytes - doneBytes) / perSecond)} left` : "";
  const sizes = `${humanBytes(doneBytes)} of ${humanBytes(totalBytes)}  ${humanBytes(perSecond)}/s`;
  return `${what}  ${bar(doneBytes, totalBytes)}  ${sizes}${left}`;
}

function timeText(seconds: number): string {
  const whole = Math.max(0, Math.ceil(seconds));
  if (whole < 60) return `${whole} s`;
  if (whole < 3_600) return `${Math.floor(whole / 60)} min ${whole % 60} s`;
  return `${Math.floor(whole / 3_600)} h ${Math.floor((whole % 3_600) / 60)} min`;
}
