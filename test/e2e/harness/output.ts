/** What a running process has written so far. */
import fs from "node:fs";
import type { Readable } from "node:stream";

const KEPT_CHARACTERS = 1_000_000;
const scratch = Buffer.alloc(64 * 1024);

/** Node has no public way to read a pipe without a turn of the event loop. A closed stream has no handle. */
const descriptorOf = (pipe: Readable): number => (pipe as { _handle?: { fd: number } })._handle?.fd ?? -1;

export class Output {
  readonly #pipes: readonly Readable[];
  #text = "";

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

  add(text: string): void {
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
