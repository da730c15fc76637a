/**
 * Appends for a peer that has no stream open. They are posted one at a time, because raft starts over if one overtakes
 * another. Those that wait are joined, so that a round trip carries more than one.
 */
import type { Entry, Message } from "../pb/raftpb.ts";
import { ENTRY_OVERHEAD_BYTES, JOINED_APPEND_BYTES, STREAM_WAITING_BYTES_MAX } from "./limits.ts";

interface Joined {
  readonly message: Message & { readonly entries: Entry[] };
  bytes: number;
}

const continues = (earlier: Message, later: Message): boolean =>
  earlier.term === later.term && earlier.index + earlier.entries.length === later.index;

export class AppendQueue {
  readonly #post: (message: Message) => Promise<boolean>;
  #waiting: Joined[] = [];
  #isPosting = false;

  /** `post` resolves with whether the peer has taken the message, and never rejects. */
  constructor(post: (message: Message) => Promise<boolean>) {
    this.#post = post;
  }

  get isEmpty(): boolean {
    return this.#waiting.length === 0;
  }

  /** Returns false if the queue is full. */
  push(message: Message): boolean {
    const previous = this.#waiting.at(-1);
    // Raft has gone back, and sends the waiting entries again.
    if (previous && !continues(previous.message, message)) this.#waiting = [];
    if (this.#waiting.reduce((sum, { bytes }) => sum + bytes, 0) > STREAM_WAITING_BYTES_MAX) return false;

    const bytes = message.entries.reduce((sum, { data }) => sum + ENTRY_OVERHEAD_BYTES + (data?.length ?? 0), 0);
    const last = this.#waiting.at(-1);
    if (last && last.bytes + bytes <= JOINED_APPEND_BYTES) {
      for (const entry of message.entries) last.message.entries.push(entry);
      last.message.commit = message.commit;
      last.bytes += bytes;
    } else this.#waiting.push({ message: { ...message, entries: [...message.entries] }, bytes });

    if (!this.#isPosting) void this.#run();
    return true;
  }

  /** Removes the waiting appends, and returns them in order. */
  takeAll(): Message[] {
    return this.#waiting.splice(0).map(({ message }) => message);
  }

  async #run(): Promise<void> {
    this.#isPosting = true;
    for (let next = this.#waiting.shift(); next; next = this.#waiting.shift()) {
      // The peer would reject the appends after a lost one.
      if (!(await this.#post(next.message))) this.#waiting = [];
    }
    this.#isPosting = false;
  }
}
