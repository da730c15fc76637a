/** The plan, virtual time, random decisions, trace and oracle of one simulation, which all its parts share. */
import type { Random } from "../../lib/random.ts";
import { SeededRandom } from "../../lib/testing/seeded-random.ts";
import { EventQueue } from "./event-queue.ts";
import type { Oracle } from "./oracle.ts";
import { makePlan, type Plan, pick } from "./plan.ts";

export interface WorldOptions {
  readonly seed: number;
  /** Overrides parts of the plan that the seed would generate. */
  readonly plan?: Partial<Plan> | undefined;
  /** Called with a line for each event. */
  readonly trace?: ((line: string) => void) | undefined;
}

export class World {
  readonly random: Random;
  readonly plan: Plan;
  readonly oracle: Oracle;
  readonly trace: ((line: string) => void) | undefined;
  readonly queue = new EventQueue();
  /** The period with faults is over. */
  isQuiet = false;
  repairs = 0;

  constructor({ seed, plan, trace }: WorldOptions, oracle: Oracle) {
    this.random = new SeededRandom(seed);
    this.plan = { ...makePlan(this.random), ...plan };
    this.oracle = oracle;
    this.trace = trace && ((line) => trace(`${this.queue.nowMs.toFixed(1).padStart(9)} ${line}`));
    this.trace?.(JSON.stringify(this.plan));
  }

  chance(rate: number): boolean {
    return this.random.fraction() < rate;
  }

  pick<T>(values: readonly T[]): T {
    return pick(this.random, values);
  }

  /** Returns an exponentially distributed random delay. */
  randomDelay(meanMs: number): number {
    return -Math.log(1 - this.random.fraction()) * meanMs;
  }
}
