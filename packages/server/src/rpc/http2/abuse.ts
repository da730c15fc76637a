/**
 * Limits for frames that cause work for the server but no progress. A client that exceeds them loses its connection.
 */
import type { Clock } from "../../lib/clock.ts";
import { ConnectionError, ErrorCode } from "./frames.ts";
import {
  IDLE_FRAMES_BURST,
  IDLE_FRAMES_PER_SECOND,
  IDLE_PING_INTERVAL_MS,
  PING_STRIKES_MAX,
  RESETS_BURST,
  RESETS_PER_SECOND,
} from "./limits.ts";

/** Token bucket. `take` returns false when it is empty. */
class TokenBucket {
  readonly #burst: number;
  readonly #perMs: number;
  readonly #clock: Clock;
  #left: number;
  #at: number;
  #earned = 0;

  constructor(burst: number, perSecond: number, clock: Clock) {
    this.#burst = burst;
    this.#perMs = perSecond / 1000;
    this.#clock = clock;
    this.#left = burst;
    this.#at = clock.monotonicMs();
  }

  /** `earned`: running total of the tokens granted to the client on top of the time-based refill. */
  take(cost: number, earned: number): boolean {
    this.#left = Math.min(this.#burst, this.#left + earned - this.#earned);
    this.#earned = earned;
    if (this.#left < cost) {
      const now = this.#clock.monotonicMs();
      this.#left = Math.min(this.#burst, this.#left + (now - this.#at) * this.#perMs);
      this.#at = now;
      if (this.#left < cost) return false;
    }
    this.#left -= cost;
    return true;
  }
}

/** Counts the frames of one client. Its methods throw a {@link ConnectionError} when a limit is exceeded. */
export class AbuseGuard {
  readonly #clock: Clock;
  readonly #pingMinTimeMs: number;
  readonly #resets: TokenBucket;
  readonly #idleFrames: TokenBucket;
  #answers = 0;
  #pingStrikes = 0;
  #lastPingMs = Number.NEGATIVE_INFINITY;

  /** `pingMinTimeMs`: minimum interval of pings; 0: no check. */
  constructor(clock: Clock, pingMinTimeMs: number) {
    this.#clock = clock;
    this.#pingMinTimeMs = pingMinTimeMs;
    this.#resets = new TokenBucket(RESETS_BURST, RESETS_PER_SECOND, clock);
    this.#idleFrames = new TokenBucket(IDLE_FRAMES_BURST, IDLE_FRAMES_PER_SECOND, clock);
  }

  /** Counts a frame without progress. */
  idleFrame(cost = 1): void {
    if (!this.#idleFrames.take(cost, this.#answers))
      throw new ConnectionError(ErrorCode.EnhanceYourCalm, "too many control frames");
  }

  /** Counts a request that was reset right after it was sent. */
  rapidReset(): void {
    if (!this.#resets.take(1, this.#answers)) throw new ConnectionError(ErrorCode.EnhanceYourCalm, "too many resets");
  }

  /** Counts an answered request, which allows one more frame without progress and one more reset. */
  answered(): void {
    this.#answers++;
  }

  /** Counts pings as grpc-go does: an early ping is a strike; a response since the last ping clears the strikes. */
  ping(hasSentResponse: boolean, hasStreams: boolean): void {
    if (this.#pingMinTimeMs <= 0) return;
    const now = this.#clock.monotonicMs();
    const interval = hasStreams ? this.#pingMinTimeMs : IDLE_PING_INTERVAL_MS;
    if (hasSentResponse) this.#pingStrikes = 0;
    else if (this.#lastPingMs + interval > now) this.#pingStrikes++;
    this.#lastPingMs = now;
    if (this.#pingStrikes > PING_STRIKES_MAX) throw new ConnectionError(ErrorCode.EnhanceYourCalm, "too_many_pings");
  }
}
