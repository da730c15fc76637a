/**
 * Checks that a leader sends its heartbeats in time. A heartbeat more than one interval late means that this member is
 * overloaded and its followers may soon start an election; operators look for the resulting log line.
 */
import type { Config } from "../../config/index.ts";
import { hexId } from "../../lib/bytes.ts";
import { goDuration } from "../../lib/go-format.ts";
import type { Environment } from "../environment.ts";

export interface HeartbeatWatchDeps extends Pick<Environment, "clock" | "logger" | "observer"> {
  readonly config: Pick<Config, "tickMs">;
}

export class HeartbeatWatch {
  readonly #deps: HeartbeatWatchDeps;
  /** Time of the last heartbeat to each follower. */
  readonly #sentMs = new Map<bigint, number>();

  constructor(deps: HeartbeatWatchDeps) {
    this.#deps = deps;
  }

  sent(to: bigint): void {
    const { clock, config, logger, observer } = this.#deps;
    const intervalMs = config.tickMs;
    const nowMs = clock.monotonicMs();
    const exceededMs = nowMs - (this.#sentMs.get(to) ?? nowMs) - 2 * intervalMs;
    this.#sentMs.set(to, nowMs);
    if (exceededMs <= 0) return;
    logger.warn(
      "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk",
      {
        to: hexId(to),
        "heartbeat-interval": goDuration(intervalMs),
        "expected-duration": goDuration(2 * intervalMs),
        "exceeded-duration": goDuration(exceededMs),
      },
    );
    observer?.heartbeatLate?.();
  }

  /** Resets the times after a leader change, because earlier heartbeats no longer matter. */
  reset(): void {
    this.#sentMs.clear();
  }
}
