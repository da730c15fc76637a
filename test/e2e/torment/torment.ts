/** Runs attacks while honest clients use the same member, and reports the seed that caused a problem. */
import { setTimeout as pause } from "node:timers/promises";
import { quantile } from "../harness/load.ts";
import { type Attack, Attacker, Finding } from "./attacker.ts";
import { attacks } from "./attacks/index.ts";
import { Site } from "./site.ts";

export { attacks, quantile };

export interface TormentOptions {
  /** Names in {@link attacks}. */
  readonly kinds: readonly string[];
  /** The first seed of each kind. */
  readonly seed: number;
  /** Number of cases, each with its own seed; defaults to the attack's own number. */
  readonly casesOf?: ((attack: Attack) => number) | undefined;
  /** Time within which the member must respond. */
  readonly patienceMs: number;
  /** Limit of the honest clients' p99 during one attack; absent if timings are not meaningful. */
  readonly p99MsMax?: number | undefined;
  /** Receives the latencies of the honest clients during each kind of attack. */
  measured?(kind: string, waitsMs: readonly number[]): void;
  say(line: string): void;
}

/** A case that takes longer than this is abandoned, without a finding. */
const CASE_LIMIT_MS = 60_000;
/** Time limit for repeating the seeds of a failed round one by one. */
const NARROWING_LIMIT_MS = 180_000;

/** Socket and HTTP/2 errors have codes; an error without one is a bug in the attack. */
const isProvoked = (error: unknown): boolean => typeof (error as NodeJS.ErrnoException).code === "string";

async function runCase(attack: Attack, site: Site, seed: number): Promise<void> {
  using attacker = new Attacker(site.target, seed);
  try {
    await Promise.race([attack.run(attacker), pause(CASE_LIMIT_MS, undefined, { ref: false })]);
  } catch (error) {
    if (error instanceof Finding) error.seed = seed;
    else if (isProvoked(error)) return;
    throw error;
  }
}

/** Runs all cases of a round, several at a time, and the checks after them. Throws the first {@link Finding}. */
async function runRound(attack: Attack, site: Site, seeds: readonly number[]): Promise<void> {
  let next = 0;
  const work = async () => {
    while (next < seeds.length && site.honest.problems.length === 0) {
      await runCase(attack, site, seeds[next++] as number);
    }
  };
  await Promise.all(Array.from({ length: attack.parallel }, work));
  await site.check();
}

/** Returns the first seed that breaks a new cluster on its own; undefined if none does in time. */
async function breakingSeed(attack: Attack, seeds: readonly number[], patienceMs: number): Promise<number | undefined> {
  await using site = await Site.start(patienceMs);
  const deadline = performance.now() + NARROWING_LIMIT_MS;
  for (const seed of seeds) {
    if (performance.now() > deadline) break;
    try {
      await runCase(attack, site, seed);
      await site.check();
    } catch (error) {
      if (error instanceof Finding) return seed;
      throw error;
    }
  }
  return undefined;
}

/** Runs each kind of attack once. Returns the number of findings. */
export async function torment(options: TormentOptions): Promise<number> {
  const { patienceMs, p99MsMax = Number.POSITIVE_INFINITY, say } = options;
  let findings = 0;
  let site: Site | undefined;
  try {
    for (const kind of options.kinds) {
      const attack = attacks[kind] as Attack;
      const seeds = Array.from({ length: options.casesOf?.(attack) ?? attack.cases }, (_, i) => options.seed + i);
      const replay = (from: number, cases: number) =>
        `   replay: npm run torment -- --only ${kind} --seed ${from} --cases ${cases}`;
      site ??= await Site.start(patienceMs);
      site.honest.waitsMs = [];
      const startMs = performance.now();
      try {
        await runRound(attack, site, seeds);
        const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
        const [p50, p99, longest] = [0.5, 0.99, 1].map((share) => quantile(site?.honest.waitsMs ?? [], share));
        options.measured?.(kind, [...site.honest.waitsMs]);
        const held = await site.checkReleased();
        say(
          `${kind}: ${seeds.length} cases in ${seconds} s; honest puts and gets: p50 ${p50?.toFixed(1)} ms, ` +
            `p99 ${p99?.toFixed(1)} ms, longest ${longest?.toFixed(0)} ms; ${JSON.stringify(held)}`,
        );
        if (!attack.delaysWrites && (p99 ?? 0) > p99MsMax) {
          findings++;
          say(`   FOUND: honest clients waited longer than ${p99MsMax} ms\n${replay(options.seed, seeds.length)}`);
        }
      } catch (error) {
        if (!(error instanceof Finding)) throw error;
        findings++;
        say(`${kind}: FOUND: ${error.message}`);
        await site[Symbol.asyncDispose]();
        site = undefined;
        // A concurrent case may be the cause, so the case that noticed the problem is only tried first.
        const suspects = error.seed === undefined ? seeds : [error.seed, ...seeds];
        const seed = await breakingSeed(attack, suspects, patienceMs);
        say(seed === undefined ? replay(options.seed, seeds.length) : replay(seed, 1));
      }
    }
    await site?.checkHistory();
  } catch (error) {
    if (!(error instanceof Finding)) throw error;
    findings++;
    say(`after all of them: FOUND: ${error.message}`);
  } finally {
    await site?.[Symbol.asyncDispose]();
  }
  return findings;
}
