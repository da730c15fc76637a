// Finds the span that has the moment which the user asks for, or refuses and names the nearest moments.
import { badArgs, type Flags } from "@etcd-ts/cli";
import type { Base, Catalog, Span } from "./catalog.ts";
import { newestChainProblem } from "./losses.ts";
import { RepositoryError } from "./store/object-store.ts";
import { lastMomentText } from "./read.ts";
import type { Repository } from "./repository.ts";
import { parseTime, timeText, zoneText } from "./time.ts";

/** The writer of an idle cluster confirms the time every few seconds, so "now" is always a little beyond the end. */
const BEYOND_END_MS_MAX = 10_000;

/** With neither a time nor a revision: the latest moment. */
export interface Wanted {
  readonly timeMs?: number | undefined;
  readonly revision?: number | undefined;
  readonly chain?: number | undefined;
  /** When the user asked. */
  readonly nowMs?: number | undefined;
}

export interface Moment {
  readonly span: Span;
  /** The bases from which the moment can be reached, newest first. */
  readonly bases: readonly Base[];
  /** The moment ends before the first change beyond one of these limits. Either may be infinite. */
  readonly timeMs: number;
  readonly revision: number;
}

/** Reads the flags of `momentFlags`. @param prefix `to` for --to-time and --to-revision @throws ExitError */
export function wantedMoment(flags: Flags, prefix: string): Wanted {
  const [time, revision] = [`${prefix}-time`, `${prefix}-revision`];
  const number = (name: string): number | undefined => (flags.changed(name) ? flags.number(name) : undefined);
  if (flags.changed(time) && flags.changed(revision))
    throw badArgs(`--${time} and --${revision} cannot be used together`);
  const nowMs = Date.now();
  const timeMs = flags.changed(time) ? parseTime(flags.string(time), nowMs, time) : undefined;
  return { timeMs, revision: number(revision), chain: number("chain"), nowMs };
}

export function chooseMoment(repository: Repository, catalog: Catalog, wanted: Wanted): Moment {
  const spans = catalog.spans.filter(({ chain }) => chain === (wanted.chain ?? chain));
  if (spans.length === 0) {
    const where = wanted.chain === undefined ? "" : ` in chain ${wanted.chain}`;
    const cause = catalog.problems[0] ?? "no base snapshot has been completed";
    throw new RepositoryError(`${repository.location} has nothing to restore${where}: ${cause}`);
  }
  const { timeMs = Number.POSITIVE_INFINITY, revision = Number.POSITIVE_INFINITY, nowMs = Date.now() } = wanted;
  const { writer } = catalog;
  let span: Span;
  if (wanted.timeMs !== undefined) {
    const runningChain = writer?.isStopped === false ? writer.head?.chain : undefined;
    span = spanAtTime(repository, spans, { timeMs, nowMs, runningChain });
  } else if (wanted.revision !== undefined) span = spanAtRevision(repository, spans, revision);
  else
    span = lastSpan(
      repository,
      spans,
      wanted.chain === undefined ? newestChainProblem(repository, catalog) : undefined,
    );
  const bases = span.bases.filter((base) => base.timeMs <= timeMs && base.revision <= revision).reverse();
  return { span, bases, timeMs, revision };
}

/** @param later why the changes after the last span cannot be restored */
function lastSpan(repository: Repository, spans: readonly Span[], later: string | undefined): Span {
  const span = spans.at(-1)!;
  const problem = span.missing === undefined ? later : `${repository.pathOf(span.missing)} is missing`;
  if (problem === undefined) return span;
  const last = lastMomentText(span.lastRevision, span.periods.at(-1)!.untilMs);
  throw new RepositoryError(`${problem}; ${last}`);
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

function spanAtTime(
  repository: Repository,
  spans: readonly Span[],
  {
    timeMs,
    nowMs,
    runningChain,
  }: { readonly timeMs: number; readonly nowMs: number; readonly runningChain: number | undefined },
): Span {
  const periods = spans.flatMap((span) => span.periods.map((period) => ({ ...period, span })));
  const before = periods.findLast(({ sinceMs }) => sinceMs <= timeMs);
  const after = periods.find(({ sinceMs }) => sinceMs > timeMs);
  if (before && timeMs <= before.untilMs) return before.span;
  // A writer that was killed, or has lost the cluster, has not stopped either. But its end does not stay close to now.
  const isFollowed = before && !after && before.span.chain === runningChain && before.span.missing === undefined;
  if (isFollowed && timeMs <= nowMs && nowMs <= before.untilMs + BEYOND_END_MS_MAX) return before.span;
  const nearest = [before?.untilMs, after?.sinceMs].flatMap((each) => (each ? `'${timeText(each)}'` : []));
  const moment = `${timeText(timeMs)}${timeMs > nowMs ? ` (in the future; the time zone is ${zoneText()})` : ""}`;
  throw gapError(repository, moment, before?.span === after?.span ? undefined : before?.span, nearest);
}

/** @param before the span that ends before the moment */
function gapError(repository: Repository, moment: string, before: Span | undefined, nearest: string[]): Error {
  const cause = before?.missing === undefined ? "" : `, because ${repository.pathOf(before.missing)} is missing`;
  const choice = `the nearest that can be restored ${nearest.length > 1 ? "are" : "is"} ${nearest.join(" and ")}`;
  return new RepositoryError(`${moment} is not in ${repository.location}${cause}; ${choice}`);
}
