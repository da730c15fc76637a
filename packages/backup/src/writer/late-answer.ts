// A question whose answer may take longer than a round can wait, because it is queued behind other data. The round goes
// on to store what has arrived and to refresh the lock, and a later round takes the answer.
import { timerMs } from "@etcd-ts/client/internal";

export class LateAnswer<T> {
  #pending: Promise<T> | undefined;

  /** Whether the next answer is that to an earlier question. */
  get isPending(): boolean {
    return this.#pending !== undefined;
  }

  /** Asks, unless an earlier question is still open. Returns undefined after `waitMs`; throws what `ask` throws. */
  async get(ask: () => Promise<T>, waitMs: number): Promise<T | undefined> {
    const pending = this.#pending ?? ask();
    this.#pending = undefined;
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<undefined>((resolve) => {
      timer = setTimeout(() => resolve(undefined), timerMs(waitMs));
    });
    const answer = await Promise.race([pending, late]).finally(() => clearTimeout(timer));
    if (answer === undefined) this.#pending = pending;
    return answer;
  }

  /** Drops the answer to an open question. */
  reset(): void {
    this.#pending = undefined;
  }
}
