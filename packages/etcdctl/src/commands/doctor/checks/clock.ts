import type { Examination, Range } from "../measurements.ts";
import { type Finding, formatMs } from "../finding.ts";

/** Above this difference, etcd logs "prober found high clock drift". */
const DIFFERENCE_MS = 1_000;

/** Returns bounds on how far a member's clock is ahead of ours, from a Date header (1 s resolution). */
export function clockRange(answer: { sentMs: number; receivedMs: number; date: string }): Range | undefined {
  const dateMs = Date.parse(answer.date);
  if (Number.isNaN(dateMs)) return undefined;
  return { fromMs: dateMs - answer.receivedMs, toMs: dateMs + 1_000 - answer.sentMs };
}

/** Combines two measurements of the same clock. Returns `last` if they do not overlap (the clock was adjusted). */
export function commonRange(first: Range | undefined, last: Range | undefined): Range | undefined {
  if (!first || !last) return first ?? last;
  const range = { fromMs: Math.max(first.fromMs, last.fromMs), toMs: Math.min(first.toMs, last.toMs) };
  return range.fromMs <= range.toMs ? range : last;
}

const middleOf = ({ fromMs, toMs }: Range): number => (fromMs + toMs) / 2;

/** Finds members whose clocks differ from the median clock, even allowing for measurement error. */
export function checkClocks({ members }: Examination): readonly Finding[] {
  const known = members.flatMap(({ name, clock }) => (clock ? [{ name, clock }] : []));
  const ordered = known.toSorted((a, b) => middleOf(a.clock) - middleOf(b.clock));
  const median = ordered[Math.floor((ordered.length - 1) / 2)];
  if (!median) return [];
  return known.flatMap(({ name, clock }): Finding[] => {
    const aheadMs = clock.fromMs - median.clock.toMs;
    const behindMs = median.clock.fromMs - clock.toMs;
    const differenceMs = Math.max(aheadMs, behindMs);
    if (differenceMs < DIFFERENCE_MS) return [];
    // Name both members: either clock may be the wrong one.
    const text = `its clock is at least ${formatMs(differenceMs)} ${aheadMs > 0 ? "ahead of" : "behind"} that of ${median.name}`;
    const source = "Date header of the metrics pages";
    return [{ step: "clock", severity: "problem", member: name, text, source, next: "timedatectl", nextOn: name }];
  });
}
