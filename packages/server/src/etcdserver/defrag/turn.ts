import type { Clock } from "../../lib/clock.ts";

const STAGES = ["idle", "due", "claiming", "running"] as const;

export interface TurnReport {
  /** `due`: only other members hold it back. `claiming`: it starts unless it now finds another one ahead. */
  readonly stage: (typeof STAGES)[number];
  /** Time since its last defragmentation; Infinity if none is known. */
  readonly restedMs: number;
}

/** What a member tells the others about its defragmentations, automatic or not. */
export class DefragTurn {
  stage: Exclude<TurnReport["stage"], "running"> = "idle";
  /** A catch-up has left free pages, so the member defragments in its next turn even if its rule is false. */
  isRequested = false;
  /** On the monotonic clock. */
  lastRunMs = Number.NEGATIVE_INFINITY;
  readonly #clock: Clock;
  #running = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  async run(defragment: () => Promise<unknown>): Promise<void> {
    this.#running++;
    this.isRequested = false;
    try {
      await defragment();
    } finally {
      this.#running--;
      this.lastRunMs = this.#clock.monotonicMs();
    }
  }

  get report(): TurnReport {
    return { stage: this.#running > 0 ? "running" : this.stage, restedMs: this.#clock.monotonicMs() - this.lastRunMs };
  }
}

export const turnText = ({ stage, restedMs }: TurnReport): string => `${stage} ${Math.floor(restedMs)}`;

/** Without a text, the member is etcd or an earlier release. What cannot be understood counts as running. */
export function parseTurn(text = "idle Infinity"): TurnReport {
  const [stage, rested] = text.split(" ");
  return { stage: STAGES.find((known) => known === stage) ?? "running", restedMs: Number(rested) || 0 };
}
