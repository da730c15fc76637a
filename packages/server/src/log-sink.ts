/**
 * Writes log lines to a descriptor without ever waiting for its reader: a stalled log collector or a paused terminal
 * must not stop the member. A line is written at once if there is room, so that none is lost when the process is killed.
 */
import fs from "node:fs";
import { isatty } from "node:tty";
import type { Clock } from "./lib/clock.ts";

export interface LogSink {
  write(line: string): void;
  close(): void;
  /** Set by the logger, which reports the loss. */
  onDropped?: (lines: number) => void;
}

/** Lines beyond this size are dropped until the reader has caught up. */
const WAITING_BYTES_MAX = 4 * 1024 * 1024;
const RETRY_MS = 10;
/** At the end, waiting lines are given up after this time without progress. */
const LAST_WAIT_MS = 1000;

/** Returns a descriptor for the same output whose writes fail instead of blocking. Regular files never block. */
function withoutBlocking(fd: number, path: string): number {
  try {
    const stat = fs.fstatSync(fd);
    if (stat.isFile()) return fd;
    // With a descriptor of its own, this process shares the mode with no other.
    const { O_WRONLY, O_NONBLOCK, O_NOCTTY } = fs.constants;
    if (stat.isFIFO() || isatty(fd)) return fs.openSync(path, O_WRONLY | O_NONBLOCK | O_NOCTTY);
  } catch {
    // There is no /proc, or the pipe belongs to another user.
  }
  // Node makes a pipe or socket non-blocking when it creates its stream.
  if (fd === 1 || fd === 2) process[fd === 1 ? "stdout" : "stderr"].on("error", () => {});
  return fd;
}

export class DescriptorSink implements LogSink {
  onDropped?: (lines: number) => void;
  readonly #fd: number;
  readonly #clock: Clock;
  readonly #isStandard: boolean;
  #waiting: Buffer[] = [];
  #waitingBytes = 0;
  #dropped = 0;
  readonly #onExit = (): void => this.#finish();

  /** Takes over `fd`, which was opened from `path`. */
  constructor(fd: number, path: string, clock: Clock) {
    this.#fd = withoutBlocking(fd, path);
    this.#clock = clock;
    this.#isStandard = fd <= 2;
    if (fd > 2 && fd !== this.#fd) fs.closeSync(fd);
  }

  write(line: string): void {
    if (this.#dropped > 0 || this.#waitingBytes >= WAITING_BYTES_MAX) {
      this.#dropped++;
      return;
    }
    const bytes = Buffer.from(line, "utf8");
    this.#waitingBytes += bytes.length;
    if (this.#waiting.push(bytes) > 1 || this.#flush()) return;
    process.once("exit", this.#onExit);
    this.#retryLater();
  }

  close(): void {
    this.#finish();
    if (!this.#isStandard) fs.closeSync(this.#fd);
  }

  #retryLater(): void {
    const retry = (): void => {
      if (!this.#flush()) {
        this.#retryLater();
        return;
      }
      process.off("exit", this.#onExit);
      const dropped = this.#dropped;
      this.#dropped = 0;
      if (dropped > 0) this.onDropped?.(dropped);
    };
    this.#clock.after(RETRY_MS, retry, { unref: true });
  }

  /** Returns whether nothing is left. */
  #flush(): boolean {
    const waiting = this.#waiting;
    let done = 0;
    try {
      for (let bytes = waiting[0]; bytes; bytes = waiting[done]) {
        const written = fs.writeSync(this.#fd, bytes);
        this.#waitingBytes -= written;
        if (written === bytes.length) done++;
        else waiting[done] = bytes.subarray(written);
      }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EAGAIN") {
        waiting.splice(0, done);
        return false;
      }
      // The reader is gone or the disk is full. The server must continue without its log.
    }
    this.#giveUp();
    return true;
  }

  #giveUp(): void {
    this.#waiting = [];
    this.#waitingBytes = 0;
  }

  #finish(): void {
    const sleeper = new Int32Array(new SharedArrayBuffer(4));
    for (let waitedMs = 0, left = this.#waitingBytes; waitedMs < LAST_WAIT_MS && !this.#flush(); waitedMs += RETRY_MS) {
      if (this.#waitingBytes < left) waitedMs = 0;
      left = this.#waitingBytes;
      Atomics.wait(sleeper, 0, 0, RETRY_MS);
    }
    this.#giveUp();
  }
}

const standardSinks = new Map<number, LogSink>();

/** Returns the sink of stdout (1) or stderr (2). All loggers share it, so that their lines stay whole and in order. */
export function standardSink(fd: 1 | 2, clock: Clock): LogSink {
  const sink = standardSinks.get(fd) ?? new DescriptorSink(fd, `/proc/self/fd/${fd}`, clock);
  standardSinks.set(fd, sink);
  return sink;
}
