/** Window of MsgApp in flight to one follower. */
import { assert } from "../lib/assert.ts";

export class Inflights {
  readonly #messagesMax: number;
  /** Index of the last entry of each message, oldest first. */
  readonly #indexes: number[] = [];

  constructor(messagesMax: number) {
    this.#messagesMax = messagesMax;
  }

  get count(): number {
    return this.#indexes.length;
  }

  get isFull(): boolean {
    return this.count === this.#messagesMax;
  }

  /** Adds a message. Indexes must not decrease. */
  add(index: number): void {
    assert(!this.isFull, "cannot add into a Full inflights");
    this.#indexes.push(index);
  }

  /** Removes all messages whose last entry is at or before `index`. */
  freeUpTo(index: number): void {
    while (this.count > 0 && (this.#indexes[0] as number) <= index) this.#indexes.shift();
  }

  reset(): void {
    this.#indexes.length = 0;
  }
}
