// Standard output and standard error of the real process, and what a failed write means. Writes are synchronous: nothing
// is lost at exit, and if the output is piped to a slow program, this process waits instead of buffering.
import fs from "node:fs";
import tty from "node:tty";
import { fromBytes, toBytes } from "@etcd-ts/formats/go/bytes";
import { errnoText } from "@etcd-ts/formats/go/errno";
import type { Io, Output, OutputKind } from "./io.ts";
import { aboveStatusLine, columnsOf, hasHungUp, terminalStream } from "./terminal.ts";
import { terminalText } from "./terminal-text.ts";

/** Pauses while a non-blocking pipe is full. A pipe holds 64 KiB, so the first pause bounds the rate. */
const FULL_PAUSE_MS = { first: 0.05, last: 5 };

export function processOutput(): Required<Pick<Io, "out" | "err" | "treatOutputAs">> {
  let kind: OutputKind = "result";
  let hasWarned = false;
  const onFailure = (fd: 1 | 2, bytes: Uint8Array, error: NodeJS.ErrnoException): void => {
    // Windows has two codes for a closed pipe.
    if (error.code === "EPIPE" || error.code === "EOF") {
      if (kind === "report") return;
      // The reader has closed the pipe: end like other Unix tools.
      if (process.platform !== "win32") process.kill(process.pid, "SIGPIPE");
      process.exit(141);
    }
    if (fd === 2 || hasHungUp(fd)) return;
    // The mark tells a full output from a full disk of the job.
    if (kind === "result") throw Object.assign(error, { isOfOutput: true });
    if (!hasWarned)
      err.write(`Warning: cannot write to standard output (${errnoText(error)}), so the report follows here\n`);
    hasWarned = true;
    err.write(err.isTty ? terminalText(fromBytes(bytes), { keepsLines: true }) : bytes);
  };
  const output = (fd: 1 | 2): Output => ({
    // A pseudo-terminal without a size is treated like a pipe, because a program such as `expect` reads it.
    get isTerminal() {
      return columnsOf(fd) !== undefined;
    },
    get isTty() {
      return tty.isatty(fd);
    },
    get columns() {
      return columnsOf(fd);
    },
    write(piece) {
      const bytes = typeof piece === "string" ? toBytes(piece) : piece;
      try {
        aboveStatusLine(fd, bytes, kind !== "result", () => writeAll(fd, bytes));
      } catch (error) {
        onFailure(fd, bytes, error as NodeJS.ErrnoException);
      }
    },
  });
  const err = output(2);
  return {
    out: output(1),
    err,
    treatOutputAs(given) {
      kind = given;
    },
  };
}

function writeAll(fd: 1 | 2, bytes: Uint8Array): void {
  // A console of Windows reads plain bytes in its code page. Node's stream gives it Unicode instead.
  if (process.platform === "win32" && tty.isatty(fd)) {
    terminalStream(fd).write(bytes);
    return;
  }
  for (let done = 0, pauseMs = FULL_PAUSE_MS.first; done < bytes.length;) {
    const written = writeSome(fd, bytes, done);
    if (written === 0) pause(pauseMs);
    pauseMs = written === 0 ? Math.min(2 * pauseMs, FULL_PAUSE_MS.last) : FULL_PAUSE_MS.first;
    done += written;
  }
}

function writeSome(fd: number, bytes: Uint8Array, offset: number): number {
  try {
    return fs.writeSync(fd, bytes, offset);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EAGAIN") return 0;
    throw error;
  }
}

/** Blocks the thread. */
export const pause = (ms: number): void => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
};
