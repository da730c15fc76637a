/** Measures round trips to a peer. */
import type { Clock } from "../lib/clock.ts";
import { PeerPool, type PeerRequest, readBody, responseOf, startRequest } from "./http-client.ts";
import { BODY_BYTES_MAX } from "./limits.ts";

/** A stale connection, a new one, and the request that counts. */
const ATTEMPTS_MAX = 3;

export interface RoundTrip {
  readonly rttMs: number;
  /** Wall-clock time of the request. */
  readonly sentAtMs: number;
  readonly body: Buffer;
}

/**
 * Keeps a connection of its own, so that a probe neither waits behind messages nor includes a TCP or TLS handshake,
 * which would look like a slow network.
 */
export class Prober implements Disposable {
  readonly #clock: Clock;
  readonly #pool = new PeerPool();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Repeats a request that had to open a connection, and times the repetition. */
  async measure(request: PeerRequest): Promise<RoundTrip> {
    const agent = this.#pool.agentFor(request.url);
    for (let attempt = 1; ; attempt++) {
      const started = startRequest({ ...request, agent });
      const [startMs, sentAtMs] = [this.#clock.monotonicMs(), this.#clock.nowMs()];
      started.end();
      try {
        const response = await responseOf(started);
        const body = await readBody(response, BODY_BYTES_MAX);
        const rttMs = this.#clock.monotonicMs() - startMs;
        if (response.statusCode !== 200) throw new Error(`unexpected http status ${response.statusCode}`);
        // A peer that closes each connection cannot be measured any better.
        if (started.reusedSocket || attempt === ATTEMPTS_MAX) return { rttMs, sentAtMs, body };
      } catch (error) {
        const isStale = started.reusedSocket && (error as NodeJS.ErrnoException).code === "ECONNRESET";
        if (!isStale || attempt === ATTEMPTS_MAX || request.signal?.aborted) throw error;
      }
    }
  }

  [Symbol.dispose](): void {
    this.#pool[Symbol.dispose]();
  }
}
