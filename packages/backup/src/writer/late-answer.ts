// A question whose answer may take longer than a round can wait, because it is queued behind other data. The round goes
// on to store what has arrived and to refresh the lock, and a later round takes the answer. Each round also asks anew,
// because a proxy may have passed the open question to a frozen member.
import { timerMs } from "@etcd-ts/client/internal";

interface Question<T> {
  readonly answer: Promise<T>;
  readonly ending: AbortController;
}

export class LateAnswer<T> {
  #earlier: Question<T> | undefined;

  /** Returns the first answer, to this question or an earlier one; undefined after `waitMs`. Throws what `ask` throws. */
  async get(ask: (signal: AbortSignal) => Promise<T>, waitMs: number): Promise<T | undefined> {
    const ending = new AbortController();
    const fresh = { answer: ask(ending.signal), ending };
    const oldest = this.#earlier ?? fresh;
    this.#earlier = undefined;
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<undefined>((resolve) => {
      timer = setTimeout(() => resolve(undefined), timerMs(waitMs));
    });
    try {
      const answer = await Promise.race([oldest.answer, fresh.answer, late]);
      if (answer === undefined) this.#earlier = oldest;
      return answer;
    } finally {
      clearTimeout(timer);
      for (const question of [oldest, fresh]) if (question !== this.#earlier) question.ending.abort();
    }
  }

  /** Ends an open question. */
  reset(): void {
    this.#earlier?.ending.abort();
    this.#earlier = undefined;
  }
}
