// Proposals of other members that wait here for a leader. Raft would drop them during a handover without telling their
// senders, whose clients would wait until their timeout. Raft has not seen a waiting proposal, so none is proposed twice.
import type { Clock } from "../../lib/clock.ts";
import type { Message } from "../../pb/raftpb.ts";
import { FORWARDED_PROPOSAL_BYTES_MAX, FORWARDED_PROPOSAL_WAIT_MS, WAITING_PROPOSALS_MAX } from "../limits.ts";

interface Waiting {
  readonly message: Message;
  readonly bytes: number;
  readonly untilMs: number;
}

export class ForwardedProposals {
  readonly #clock: Clock;
  /** Oldest first. */
  readonly #waiting: Waiting[] = [];
  #bytes = 0;
  #entries = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#waiting.length === 0;
  }

  /** Drops the message if the queue is full. */
  add(message: Message): void {
    const bytes = message.entries.reduce((sum, { data }) => sum + (data?.length ?? 0), 0);
    const entries = this.#entries + message.entries.length;
    if (this.#bytes + bytes > FORWARDED_PROPOSAL_BYTES_MAX || entries > WAITING_PROPOSALS_MAX) return;
    this.#waiting.push({ message, bytes, untilMs: this.#clock.monotonicMs() + FORWARDED_PROPOSAL_WAIT_MS });
    this.#bytes += bytes;
    this.#entries = entries;
  }

  dropExpired(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#remove(this.#waiting.findLastIndex(({ untilMs }) => untilMs <= nowMs) + 1);
  }

  /** Empties the queue, and returns the messages that have not expired. */
  take(): readonly Message[] {
    this.dropExpired();
    return this.#remove(this.#waiting.length).map(({ message }) => message);
  }

  #remove(count: number): readonly Waiting[] {
    const removed = this.#waiting.splice(0, count);
    for (const { message, bytes } of removed) {
      this.#bytes -= bytes;
      this.#entries -= message.entries.length;
    }
    return removed;
  }
}
