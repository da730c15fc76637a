// Finds the span that has the moment which the user asks for, or refuses and names the nearest moments.
import { type Base, type Catalog, isAlive, type Period, type Span, servesFromMs } from "./catalog.ts";
import { latestProblem } from "./losses.ts";
import type { Coverage } from "./names.ts";
import { RepositoryError } from "./store/object-store.ts";
import { lastMomentText } from "./read.ts";
import type { Repository } from "./repository.ts";
import { timeText, zoneText } from "./time.ts";

/** A writer confirms the time only at intervals, so "now" is always a little beyond the end: this, or its `staleMs`. */
const BEYOND_END_MS_MAX = 10_000;

/** With neither a time nor a revision: the latest moment. */
export interface Wanted {
  readonly timeMs?: number | undefined;
  readonly revision?: number | undefined;
  readonly chain?: number | undefined;
  /** When the user asked. */
  readonly nowMs?: number | undefined;
  /** The user has asked for the latest moment, and does not get it by default. */
  readonly namesLatest?: boolean | undefined;
}

export interface Moment {
  readonly span: Span;
  /** The bases from which the moment can be reached, newest first. */
  readonly bases: readonly Base[];
  /** The moment ends before the first change beyond one of these limits. Either may be infinite. */
  readonly timeMs: number;
  readonly revision: number;
  /** For a time: the period that has it. The frames before that count whatever their times, as the clock may differ. */
  readonly period?: Period | undefined;
}

export function chooseMoment(repository: Repository, catalog: Catalog, wanted: Wanted): Moment {
  const spans = catalog.spans.filter(({ chain }) => chain === (wanted.chain ?? chain));
  if (spans.length === 0) {
    const where = wanted.chain === undefined ? "" : ` in chain ${wanted.chain}`;
    const cause = (catalog.spans.length === 0 && latestProblem(repository, catalog)) || "it has no complete base";
    throw new RepositoryError(`${repository.location} has nothing to restore${where}: ${cause}`);
  }
  const { timeMs = Number.POSITIVE_INFINITY, revision = Number.POSITIVE_INFINITY, nowMs = Date.now() } = wanted;
  const { writer } = catalog;
  if (wanted.timeMs !== undefined) {
    const isFollowing = writer !== undefined && writer.problem === undefined && isAlive(writer);
    const runningChain = isFollowing ? writer.head?.chain : undefined;
    const graceMs = writer?.staleMs ?? BEYOND_END_MS_MAX;
    const { span, period } = periodAtTime(repository, spans, { timeMs, nowMs, runningChain, graceMs });
    const bases = span.bases.filter((base) => servesFromMs(base, period) <= timeMs).reverse();
    return { span, bases, timeMs, revision, period };
  }
  const span = wanted.revision === undefined ? spans.at(-1)! : spanAtRevision(repository, spans, revision);
  if (wanted.revision === undefined) {
    const missing = span.missing && `${repository.pathOf(span.missing)} is missing`;
    const problem = wanted.chain === undefined ? latestProblem(repository, catalog) : missing;
    if (problem) throw new RepositoryError(`${problem}; ${endText(span)}`);
  }
  return { span, bases: span.bases.filter((base) => base.revision <= revision).reverse(), timeMs, revision };
}

/** Names the last moment of a span, for a message about what comes after it. */
export const endText = (span: Span): string => lastMomentText(span.lastRevision, span.periods.at(-1)!.untilMs);

/** Returns the times of a span that `--to-time` takes: not those that a clock which was set back has shown twice. */
export function timesOf({ spans }: Catalog, span: Span): Coverage[] {
  const all = spans.flatMap(({ periods }) => periods);
  if (all.every(({ sinceMs }, at) => sinceMs > (all[at - 1]?.untilMs ?? 0))) return [...span.periods];
  return span.periods.flatMap((period) => {
    let parts: Coverage[] = [period];
    for (const other of all) {
      if (other === period || other.sinceMs > period.untilMs || other.untilMs < period.sinceMs) continue;
      parts = parts
        .flatMap(({ sinceMs, untilMs }) => [
          { sinceMs, untilMs: Math.min(untilMs, other.sinceMs - 1) },
          { sinceMs: Math.max(sinceMs, other.untilMs + 1), untilMs },
        ])
        .filter(({ sinceMs, untilMs }) => sinceMs <= untilMs);
    }
    return parts;
  });
}

function spanAtRevision(repository: Repository, spans: readonly Span[], revision: number): Span {
  const found = spans.filter((span) => span.firstRevision <= revision && revision <= span.lastRevision);
  const chains = [...new Set(found.map(({ chain }) => chain))];
  if (chains.length === 1) return found.at(-1)!;
  if (chains.length > 1) {
    const problem = `chains ${chains.join(" and ")} of ${repository.location} each have a revision ${revision}`;
    throw new RepositoryError(`${problem}, as after a restore of the cluster: choose one with --chain`);
  }
  const before = spans
    .filter((span) => span.lastRevision < revision)
    .sort((a, b) => b.lastRevision - a.lastRevision)[0];
  const after = spans
    .filter((span) => span.firstRevision > revision)
    .sort((a, b) => a.firstRevision - b.firstRevision)[0];
  const nearest = [before?.lastRevision, after?.firstRevision].flatMap((each) => (each ? `revision ${each}` : []));
  throw gapError(repository, `revision ${revision}`, before, nearest);
}

interface Asked {
  readonly timeMs: number;
  readonly nowMs: number;
  /** The chain that a writer is following now, and how far its end may lag. */
  readonly runningChain: number | undefined;
  readonly graceMs: number;
}

function periodAtTime(repository: Repository, spans: readonly Span[], asked: Asked): { span: Span; period: Period } {
  const { timeMs, nowMs } = asked;
  const all = spans.flatMap((span) => span.periods.map((period) => ({ span, period })));
  const last = all.at(-1)!;
  // A writer that was killed has not stopped either. But its end does not stay close to now.
  const isFollowed =
    last.span.chain === asked.runningChain &&
    last.span.missing === undefined &&
    nowMs <= last.period.untilMs + asked.graceMs;
  const found = all.filter(
    (each) =>
      each.period.sinceMs <= timeMs && timeMs <= Math.max(each.period.untilMs, each === last && isFollowed ? nowMs : 0),
  );
  if (found.length === 1) return found[0]!;
  if (found.length > 1) {
    const ranges = found.map(
      ({ span, period }) => `${period.afterRevision} to ${period.lastRevision} of chain ${span.chain}`,
    );
    const problem = `${timeText(timeMs)} occurs more than once in ${repository.location}, because the clock was set back`;
    throw new RepositoryError(`${problem}: choose with --to-revision from revisions ${ranges.join(", or ")}`);
  }
  const before = all
    .filter(({ period }) => period.untilMs < timeMs)
    .sort((a, b) => b.period.untilMs - a.period.untilMs)[0];
  const after = all
    .filter(({ period }) => period.sinceMs > timeMs)
    .sort((a, b) => a.period.sinceMs - b.period.sinceMs)[0];
  const nearest = [before?.period.untilMs, after?.period.sinceMs].flatMap((each) =>
    each ? `'${timeText(each)}'` : [],
  );
  const moment = `${timeText(timeMs)}${timeMs > nowMs ? ` (in the future; the time zone is ${zoneText()})` : ""}`;
  throw gapError(repository, moment, before?.span === after?.span ? undefined : before?.span, nearest);
}

/** @param before the span that ends before the moment */
function gapError(repository: Repository, moment: string, before: Span | undefined, nearest: string[]): Error {
  const cause = before?.missing === undefined ? "" : `, because ${repository.pathOf(before.missing)} is missing`;
  const choice = `the nearest that can be restored ${nearest.length > 1 ? "are" : "is"} ${nearest.join(" and ")}`;
  return new RepositoryError(`${moment} is not in ${repository.location}${cause}; ${choice}`);
}
