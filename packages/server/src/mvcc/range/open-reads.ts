/**
 * Resources held by reads until their responses have been sent: memory, with one limit for all reads, and revisions
 * that a compaction should not remove yet.
 */
import { EtcdError } from "@etcd-ts/client/wire";
import { orAborted } from "../../lib/wait.ts";
import { ANSWER_UNCOUNTED_BYTES, READS_BYTES_MAX } from "../limits.ts";
import type { Memory } from "./read.ts";

export class OpenReads {
  readonly answerBytesMax: number;
  readonly #all = new Set<OpenRead>();
  /** Resolved when the next read ends. */
  #ended: PromiseWithResolvers<void> | undefined;
  /** Bytes held by all reads. */
  bytes = 0;

  constructor(answerBytesMax: number) {
    this.answerBytesMax = answerBytesMax;
  }

  open(revision: number): OpenRead {
    const read = new OpenRead(this, revision);
    this.#all.add(read);
    return read;
  }

  /** Called when a read needs no older rows any more, or has ended. */
  ended(read: OpenRead, isOver: boolean): void {
    if (isOver) this.#all.delete(read);
    this.#ended?.resolve();
    this.#ended = undefined;
  }

  /** Resolves when there are no reads below `revision`. Rejects with the signal's reason. */
  async untilNoneBefore(revision: number, signal: AbortSignal): Promise<void> {
    while ([...this.#all].some((read) => read.revision < revision)) {
      this.#ended ??= Promise.withResolvers<void>();
      await orAborted(this.#ended.promise, signal);
    }
  }
}

export class OpenRead implements Memory {
  /** Revision that compactions must keep for this read; infinite once it has read everything. */
  revision: number;
  readonly #reads: OpenReads;
  #answerBytes = 0;
  #counted = 0;

  constructor(reads: OpenReads, revision: number) {
    this.#reads = reads;
    this.revision = revision;
  }

  readonly holdAnswer = (bytes: number): boolean => {
    const answerBytes = this.#answerBytes + bytes;
    // Most responses are small and sent immediately.
    const change = bytes < 0 ? Math.max(bytes, -this.#counted) : answerBytes <= ANSWER_UNCOUNTED_BYTES ? 0 : bytes;
    if (change > 0 && this.#reads.bytes + change > this.#reads.answerBytesMax) return false;
    this.#answerBytes = answerBytes;
    this.#count(change);
    return true;
  };

  takeMemory(bytes: number): void {
    if (bytes > 0 && this.#reads.bytes + bytes > READS_BYTES_MAX) throw new EtcdError("TooManyRequests");
    this.#count(bytes);
  }

  #count(bytes: number): void {
    this.#counted += bytes;
    this.#reads.bytes += bytes;
  }

  get isHolding(): boolean {
    return this.#counted > 0;
  }

  /** The response is complete, so only its memory is still needed. */
  finishReading(): void {
    this.revision = Number.POSITIVE_INFINITY;
    this.#reads.ended(this, false);
  }

  /** Must be called when the response has been sent or is no longer needed. Idempotent. */
  close(): void {
    this.#count(-this.#counted);
    this.#reads.ended(this, true);
  }
}
