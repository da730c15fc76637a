/** Runs attacks while honest clients use the same member, and reports the seed that caused a problem. */
import { setTimeout as pause } from "node:timers/promises";
import { quantile } from "../harness/load.ts";
import { type Attack, Attacker, Finding } from "./attacker.ts";
import { attacks } from "./attacks/index.ts";
import { Testbed } from "./testbed.ts";

export { attacks, quantile };

export interface TormentOptions {
  /** Names in {@link attacks}. */
  readonly kinds: readonly string[];
  /** The first seed of each kind. */
  readonly seed: number;
  /** Number of cases, each with its own seed; defaults to the attack's own number. */
  readonly casesOf?: ((attack: Attack) => number) | undefined;
  /** Time within which the member must respond. */
  readonly responseTimeoutMs: number;
  /** Limit of the honest clients' p99 during one attack; absent if timings are not meaningful. */
  readonly p99MsMax?: number | undefined;
  /** Receives the latencies of the honest clients during each kind of attack. */
  onLatencies?(kind: string, latenciesMs: readonly number[]): void;
  print(line: string): void;
}

/** A case that takes longer than this is abandoned, without a finding. */
const CASE_LIMIT_MS = 60_000;
/** Time limit for repeating the seeds of a failed round one by one. */
const NARROWING_LIMIT_MS = 180_000;

/** Socket and HTTP/2 errors have codes; an error without one is a bug in the attack. */
const isNetworkError = (error: unknown): boolean => typeof (error as NodeJS.ErrnoException).code === "string";

async function runCase(attack: Attack, testbed: Testbed, seed: number): Promise<void> {
  using attacker = new Attacker(testbed.target, seed);
  try {
    await Promise.race([attack.run(attacker), pause(CASE_LIMIT_MS, undefined, { ref: false })]);
  } catch (error) {
    if (error instanceof Finding) error.seed = seed;
    else if (isNetworkError(error)) return;
    throw error;
  }
}

/** Runs all cases of a round, several at a time, and the checks after them. Throws the first {@link Finding}. */
async function runRound(attack: Attack, testbed: Testbed, seeds: readonly number[]): Promise<void> {
  let next = 0;
  const work = async () => {
    while (next < seeds.length && testbed.honest.problems.length === 0) {
      await runCase(attack, testbed, seeds[next++] as number);
    }
  };
  await Promise.all(Array.from({ length: attack.parallel }, work));
  await testbed.check();
}

/** Returns the first seed that breaks a new cluster on its own; undefined if none does in time. */
async function findFailingSeed(
  attack: Attack,
  seeds: readonly number[],
  responseTimeoutMs: number,
): Promise<number | undefined> {
  await using testbed = await Testbed.start(responseTimeoutMs);
  const deadline = performance.now() + NARROWING_LIMIT_MS;
  for (const seed of seeds) {
    if (performance.now() > deadline) break;
    try {
      await runCase(attack, testbed, seed);
      await testbed.check();
    } catch (error) {
      if (error instanceof Finding) return seed;
      throw error;
    }
  }
  return undefined;
}

/** Runs each kind of attack once. Returns the number of findings. */
export async function torment(options: TormentOptions): Promise<number> {
  const { responseTimeoutMs, p99MsMax = Number.POSITIVE_INFINITY, print } = options;
  let findings = 0;
  let testbed: Testbed | undefined;
  try {
    for (const kind of options.kinds) {
      const attack = attacks[kind] as Attack;
      const seeds = Array.from({ length: options.casesOf?.(attack) ?? attack.cases }, (_, i) => options.seed + i);
      const replay = (from: number, cases: number) =>
        `   replay: npm run torment -- --only ${kind} --seed ${from} --cases ${cases}`;
      testbed ??= await Testbed.start(responseTimeoutMs);
      testbed.honest.latenciesMs = [];
      const startMs = performance.now();
      try {
        await runRound(attack, testbed, seeds);
        const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
        const [p50, p99, longest] = [0.5, 0.99, 1].map((share) => quantile(testbed?.honest.latenciesMs ?? [], share));
        options.onLatencies?.(kind, [...testbed.honest.latenciesMs]);
        const held = await testbed.checkReleased();
        print(
          `${kind}: ${seeds.length} cases in ${seconds} s; honest puts and gets: p50 ${p50?.toFixed(1)} ms, ` +
            `p99 ${p99?.toFixed(1)} ms, max ${longest?.toFixed(0)} ms; ${JSON.stringify(held)}`,
        );
        if (!attack.delaysWrites && (p99 ?? 0) > p99MsMax) {
          findings++;
          print(
            `   FOUND: the p99 latency of honest clients exceeds ${p99MsMax} ms\n${replay(options.seed, seeds.length)}`,
          );
        }
      } catch (error) {
        if (!(error instanceof Finding)) throw error;
        findings++;
        print(`${kind}: FOUND: ${error.message}`);
        await testbed[Symbol.asyncDispose]();
        testbed = undefined;
        // A concurrent case may be the cause, so try the seed that noticed the problem first, then all seeds.
        const suspects = error.seed === undefined ? seeds : [error.seed, ...seeds];
        const seed = await findFailingSeed(attack, suspects, responseTimeoutMs);
        print(seed === undefined ? replay(options.seed, seeds.length) : replay(seed, 1));
      }
    }
    await testbed?.checkHistory();
  } catch (error) {
    if (!(error instanceof Finding)) throw error;
    findings++;
    print(`final check: FOUND: ${error.message}`);
  } finally {
    await testbed?.[Symbol.asyncDispose]();
  }
  return findings;
}
