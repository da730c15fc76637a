// Decides which moments stay, and so which bases. A moment needs the last base before it, and the changes since.
import {
  AUTH_CHANGED,
  type Base,
  type Catalog,
  CHANGES_OUTGREW,
  CLOCK_JUMPED,
  hasSnapshot,
  isInTurn,
  servesFromMs,
} from "./catalog.ts";
import type { Coverage } from "./names.ts";
import { type CalendarRule, START_OF } from "./periods.ts";
import { replacedSpans } from "./replaced.ts";
import { DAY_MS, HOUR_MS } from "./time.ts";

/** A longer time without any moment, unlike the one before it, may be a wrong clock and not an outage. */
const DOUBTED_GAP_MS = 14 * DAY_MS;
/** The clocks of two machines may differ by this. */
const SKEW_MS = 60_000;

export interface Policy {
  /** 0 or absent keeps none. */
  readonly counts: Readonly<Partial<Record<"last" | CalendarRule, number>>>;
  readonly withinMs?: number | undefined;
  /** Chains to remove whole. With no other rule, everything else stays. */
  readonly droppedChains?: readonly number[] | undefined;
}

/** A base, and the times that are restored from it. */
interface Stretch {
  readonly base: Base;
  /** The bases that were saved after it only to make restores faster. They count as part of it, and never on their own. */
  readonly shortcuts: readonly Base[];
  readonly times: readonly Coverage[];
}

export const hasRule = ({ counts, withinMs }: Policy): boolean =>
  withinMs !== undefined || Object.values(counts).some((count) => count > 0);

/** Returns them in the order in which they were written, whatever the clock said. */
function stretchesOf({ chains, spans }: Catalog): Stretch[] {
  return spans.flatMap(({ chain, bases, periods }) => {
    const intact = bases.filter((base) => hasSnapshot(chains.find(({ number }) => number === chain)!, base));
    const counted = intact.filter((base, at) => at === 0 || base.reason !== CHANGES_OUTGREW);
    return counted.map((base, at) => {
      const next = counted[at + 1];
      const shortcuts = intact.slice(intact.indexOf(base) + 1, next && intact.indexOf(next));
      const times = periods.map((period) => ({
        sinceMs: Math.max(period.sinceMs, servesFromMs(base, period)),
        untilMs: next ? Math.min(period.untilMs, servesFromMs(next, period) - 1) : period.untilMs,
      }));
      return { base, shortcuts, times: times.filter(({ sinceMs, untilMs }) => sinceMs <= untilMs) };
    });
  });
}

/** Returns the bases to keep, each with the reasons. */
export function keptBases(catalog: Catalog, policy: Policy, nowMs: number): Map<Base, string[]> {
  const { counts, withinMs, droppedChains = [] } = policy;
  const all = stretchesOf(catalog).filter(({ base }) => !droppedChains.includes(base.chain));
  const kept = new Map<Base, string[]>();
  const keep = (stretches: readonly Stretch[], reason: string): void => {
    for (const base of new Set(stretches.flatMap((each) => [each.base, ...each.shortcuts])))
      kept.set(base, [...(kept.get(base) ?? []), reason]);
  };
  const inTurn = all.flatMap(({ base }, at) => (isInTurn(base) ? at : []));
  const firstOfLast = counts.last ? (inTurn.at(-counts.last) ?? 0) : -1;
  keep(hasRule(policy) ? all.slice(firstOfLast) : all, "last");
  // Counting back from the newest moment keeps the history of a backup that has stopped, and needs no right clock here.
  const endMs = Math.min(nowMs, catalog.spans.at(-1)?.periods.at(-1)?.untilMs ?? 0);
  /** Returns the position of the first stretch with a moment from then on. All later ones count as younger. */
  const firstSince = (startMs: number): number => {
    const at = all.findIndex(({ times }) => times.some((each) => each.untilMs >= startMs && each.sinceMs <= endMs));
    return at < 0 ? all.length : at;
  };
  const rules = (Object.keys(START_OF) as CalendarRule[]).filter((rule) => counts[rule]);
  for (const rule of rules) {
    keep([...lastOfEach(all, rule, counts[rule]!, endMs), ...lastBaseOfEach(all, rule, counts[rule]!)], rule);
  }
  if (rules.length > 0) keep(all.slice(firstSince(endMs - (rules.join() === "hourly" ? HOUR_MS : DAY_MS))), "recent");
  if (withinMs !== undefined) {
    const startMs = withoutJumps(catalog, endMs - withinMs, endMs);
    const first = firstSince(startMs);
    // If the start lies in a gap, its state is the last one before.
    const isInGap = (all[first]?.base.timeMs ?? Number.POSITIVE_INFINITY) > startMs;
    keep(all.slice(Math.max(0, isInGap ? first - 1 : first)), "within");
  }
  if (rules.length > 0 || withinMs !== undefined) {
    keep(
      all.filter(({ times }) => times.some(({ untilMs }) => untilMs > endMs + SKEW_MS)),
      "dated in the future",
    );
  }
  for (const { chain } of replacedSpans(catalog)) {
    keep(all.filter(({ base }) => base.chain === chain).slice(-1), `end of a replaced cluster: --drop-chain=${chain}`);
  }
  return kept;
}

/** Returns what has the last moment of each of the last `count` hours, days, and so on, that have any. */
function lastOfEach(all: readonly Stretch[], rule: CalendarRule, count: number, endMs: number): Stretch[] {
  const byStart = new Map<number, number>();
  for (const [at, { times }] of all.entries()) {
    for (const { sinceMs, untilMs } of times) {
      for (let ms = Math.min(untilMs, endMs), left = count; ms >= sinceMs && left > 0; left--) {
        const startMs = Math.min(ms, START_OF[rule](new Date(ms)));
        byStart.set(startMs, at);
        ms = startMs - 1;
      }
    }
  }
  const newest = [...byStart].sort(([a], [b]) => b - a).slice(0, count);
  return newest.flatMap(([startMs, last]) => {
    // A change of users must not cost a day the moments that it would have had.
    const isSplit = ({ base }: Stretch): boolean => base.reason === AUTH_CHANGED && base.timeMs >= startMs;
    let first = last;
    while (rule === "daily" && first > 0 && isSplit(all[first]!)) first--;
    return all.slice(first, last + 1);
  });
}

/** Returns the last base of each of the last `count` hours, days, and so on, that have a base. */
function lastBaseOfEach(all: readonly Stretch[], rule: CalendarRule, count: number): Stretch[] {
  const ids = all.map(({ base }) => {
    const time = new Date(base.timeMs);
    // The hour that repeats when the clocks change counts once.
    return rule === "hourly" ? `${START_OF.daily(time)} ${time.getHours()}` : START_OF[rule](time);
  });
  return all.filter((_, at) => ids[at] !== ids[at + 1]).slice(-count);
}

/** Moves the start of a time back by the jumps of the clock since then, which are not time that has passed. */
function withoutJumps({ spans }: Catalog, startMs: number, endMs: number): number {
  const periods = spans
    .flatMap(({ periods, bases }) => periods.map((period) => ({ ...period, bases })))
    .filter(({ sinceMs }) => sinceMs <= endMs);
  const gapBefore = (at: number): number => (at < 1 ? 0 : periods[at]!.sinceMs - periods[at - 1]!.untilMs);
  let movedMs = startMs;
  for (let at = periods.length - 1; at > 0; at--) {
    const [{ sinceMs, firstFrame, lastFrame, bases }, before, gapMs] = [periods[at]!, periods[at - 1]!, gapBefore(at)];
    if (sinceMs <= movedMs || gapMs <= 0) continue;
    const isSeen = bases.some(
      ({ reason, frame }) => reason === CLOCK_JUMPED && firstFrame <= frame && frame <= lastFrame,
    );
    const isRegular = before.untilMs - before.sinceMs < DAY_MS && gapMs <= 2 * gapBefore(at - 1);
    if (isSeen || (gapMs > DOUBTED_GAP_MS && !isRegular)) movedMs -= gapMs;
  }
  return movedMs;
}
