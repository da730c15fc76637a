/** What a running process has written so far. */
import type { ChildProcess } from "node:child_process";
import fs from "node:fs";
import type { Readable } from "node:stream";

const KEPT_CHARACTERS = 1_000_000;
const scratch = Buffer.alloc(64 * 1024);

/** Node has no public way to read a pipe without a turn of the event loop. A closed stream has no handle. */
const descriptorOf = (pipe: Readable): number => (pipe as { _handle?: { fd: number } })._handle?.fd ?? -1;

/** Tests spy on `fs` and inject faults into it, which must not meet the logs. */
const { closeSync, openSync, writeSync } = fs;
let logFileOf: ((name: string) => string) | undefined;

/** Says where {@link Output.recordAs} writes. Benchmarks do not call this, and so write no logs. */
export function recordLogs(fileOf: (name: string) => string): void {
  logFileOf = fileOf;
}

export class Output {
  readonly #pipes: readonly Readable[];
  #text = "";
  #logFile: number | undefined;

  constructor(...pipes: readonly (Readable | null)[]) {
    this.#pipes = pipes.filter((pipe) => pipe !== null);
    for (const pipe of this.#pipes) pipe.on("data", (chunk: Buffer) => this.add(chunk.toString()));
  }

  /**
   * The last megabyte, including what is still in the pipes. The event loop may deliver the answer to a request
   * before a line that the process wrote earlier.
   */
  get text(): string {
    for (const pipe of this.#pipes) if (!pipe.isPaused()) this.#drain(descriptorOf(pipe));
    return this.#text;
  }

  /** Also writes the whole output to a file, until the process has ended. */
  recordAs(name: string, child: ChildProcess): void {
    if (!logFileOf) return;
    const descriptor = openSync(logFileOf(name), "w");
    this.#logFile = descriptor;
    child.once("close", () => {
      this.#logFile = undefined;
      closeSync(descriptor);
    });
  }

  add(text: string): void {
    if (this.#logFile !== undefined) writeSync(this.#logFile, text);
    this.#text = (this.#text + text).slice(-KEPT_CHARACTERS);
  }

  #drain(fd: number): void {
    if (fd < 0) return;
    try {
      for (let length = fs.readSync(fd, scratch); length > 0; length = fs.readSync(fd, scratch)) {
        this.add(scratch.toString("utf8", 0, length));
      }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
    }
  }
}
