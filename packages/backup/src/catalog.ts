// What a repository has, and which revisions and times can be restored from it. Reads no segment, and needs no key.
import { mapBounded, REPOSITORY_FILE } from "@etcd-ts/cli";
import type { Alarm } from "./frame.ts";
import { type Coverage, parseName, type Segment, segmentPattern, WRITERS, writerNames } from "./names.ts";
import { hasExited, type Presence, silenceMs } from "./presence.ts";
import { type Refusal, refusalOf, type StoredObject, UnusableObjectError } from "./store/object-store.ts";
import type { Repository } from "./repository.ts";

/** Description of a base snapshot. It is written last, so a snapshot without one is unfinished. */
export interface Base {
  /** Name of the description. */
  readonly name: string;
  readonly snapshot: StoredObject & { readonly sha256: string };
  readonly chain: number;
  readonly clusterId: string;
  /** etcd does not tell the revision of a snapshot. It is at least `earliestRevision` and at most `revision`. */
  readonly earliestRevision: number;
  readonly revision: number;
  /** When the cluster was at `revision`. */
  readonly timeMs: number;
  /** No earlier frame has changes that the snapshot lacks. */
  readonly frame: number;
  /** Changes with every change of users and roles. */
  readonly auth: string;
  /** Why the base was saved, and why its chain was begun. */
  readonly reason: string;
  readonly chainReason: string;
  /** About how many keys the cluster had. This and the following fields are absent from older bases. */
  readonly keys?: number | undefined;
  /** The chain was begun only because changes were lost, and the writer saw no sign of another history. */
  readonly isAfterGap?: boolean | undefined;
  /** It was saved between the scheduled bases, and has not put off the next one. */
  readonly isExtra?: boolean | undefined;
  readonly alarms?: readonly Alarm[] | undefined;
  /** When users and roles were last seen to be those of the base before. */
  readonly authUnchanged?: { readonly revision: number; readonly timeMs: number } | undefined;
  readonly recipients?: readonly string[] | undefined;
  /** The member's quota; -1 if it is disabled. */
  readonly quotaBytes?: number | undefined;
}

/** Reasons for a base that retention looks at. */
export const AUTH_CHANGED = "users or roles have changed";
export const CHANGES_OUTGREW = "the changes have outgrown the last base";
export const CLOCK_JUMPED = "the clock has jumped";

/** Only these bases move the schedule, and count for `--keep-last`. An older base for changed users has moved it. */
export const isInTurn = ({ isExtra, reason }: Base): boolean => !(isExtra ?? reason === CHANGES_OUTGREW);

/** The members that a backup with one endpoint has seen there. */
export interface KnownMembers {
  readonly clusterId: string;
  /** The host and port of that endpoint. */
  readonly endpointKey: string;
  /** The members' own client URLs; none for a cluster of one. */
  readonly urls: readonly string[];
}

/** What the writer says of itself at intervals. */
export interface WriterState extends Presence {
  /** Random, and the same in all objects that one holder of the lock writes. */
  readonly holder?: string | undefined;
  /** The writer counts as gone after this long without a refresh. */
  readonly staleMs?: number | undefined;
  /** Why the writer cannot work at present. */
  readonly problem?: string | undefined;
  /** For the metrics of a standby: the times of the newest moment that can be restored, and of the newest base. */
  readonly ages?: { readonly goodMs: number; readonly baseMs: number } | undefined;
  /** The last scheduled verification, and the time of the last one that found nothing. */
  readonly verified?: { readonly atMs: number; readonly cleanMs: number; readonly problem?: string } | undefined;
  /** When users and roles were last seen to be those of the base with this name, and whether they have changed since. */
  readonly auth?:
    | { readonly base: string; readonly unchanged: NonNullable<Base["authUnchanged"]>; readonly hasChanged: boolean }
    | undefined;
  readonly members?: KnownMembers | undefined;
  readonly isStopped: boolean;
  /** The last frame. An idle cluster needs no new frame, so the coverage may go beyond the frame's own. */
  readonly head?: (Coverage & { readonly chain: number; readonly frame: number }) | undefined;
}

/** A description is small, so the time to read one from S3 is mostly waiting. */
const BASES_READ_AT_ONCE = 16;

export const STALE_MS = 30_000;

export const isAlive = (writer: WriterState): boolean =>
  !writer.isStopped && !hasExited(writer) && silenceMs(writer) < (writer.staleMs ?? STALE_MS);

/** Times that can be restored, and the frames that have them. */
export interface Period extends Coverage {
  readonly firstFrame: number;
  readonly lastFrame: number;
  /** The revisions before and at the end of those frames. */
  readonly afterRevision: number;
  readonly lastRevision: number;
}

/** Returns the time from which a base serves the moments of a period; infinite if it serves all or none of them. */
export function servesFromMs(base: Base, period: Period): number {
  if (base.frame > period.lastFrame) return Number.POSITIVE_INFINITY;
  // The clock may have been set back since.
  const isEarlier = base.frame < period.firstFrame && base.revision <= period.afterRevision;
  return isEarlier ? Number.NEGATIVE_INFINITY : base.timeMs;
}

/** Consecutive revisions that can all be restored. */
export interface Span {
  readonly chain: number;
  /** At least one, oldest first. */
  readonly bases: readonly Base[];
  readonly segments: readonly Segment[];
  readonly firstRevision: number;
  readonly lastRevision: number;
  /** In the order of the frames. Between two periods the writer got the changes late, or its clock has jumped. */
  readonly periods: readonly Period[];
  /** Pattern for the name of the segment that should follow, if that is lost. */
  readonly missing: string | undefined;
}

/** Unbroken history of one cluster, as one stream of frames. */
export interface Chain {
  readonly number: number;
  readonly bases: Base[];
  /** In order, without overlaps. */
  readonly segments: Segment[];
  /** The first frame of each gap that was made on purpose. */
  readonly pruned: number[];
  /** The chain's last frame, as recorded when the next chain began. */
  endFrame?: number;
  /** Everything in the chain's folder, including segments that were joined and snapshots without a description. */
  readonly objects: StoredObject[];
}

export interface Catalog {
  readonly chains: readonly Chain[];
  readonly spans: readonly Span[];
  readonly writer: WriterState | undefined;
  /** The descriptions and states that cannot be read, by name. */
  readonly problems: readonly Problem[];
}

export interface Problem {
  readonly name: string;
  readonly text: string;
  /** Undefined if the object is damaged. */
  readonly refusal: Refusal | undefined;
}

/** Returns a line for each damaged object, and one for each kind of refusal: a rule of a bucket archives many at once. */
export function problemLines({ problems }: Catalog): string[] {
  return problems.flatMap((problem) => {
    const like = problem.refusal ? problems.filter(({ refusal }) => refusal === problem.refusal) : [problem];
    if (problem !== like.at(-1)) return [];
    return like.length === 1 ? problem.text : `${problem.text} (and ${like.length - 1} more like it)`;
  });
}

export async function readCatalog(repository: Repository): Promise<Catalog> {
  const problems = new Map<string, Problem>();
  const note = (name: string, error: unknown): undefined => {
    if (!(error instanceof UnusableObjectError)) throw error;
    problems.set(name, { name, text: error.message, refusal: refusalOf(error) });
  };
  if (repository.descriptionError) note(REPOSITORY_FILE, repository.descriptionError);
  const readJson = <T extends object>(name: string): Promise<T | undefined> =>
    repository.readJson<T>(name).catch((error: unknown) => note(name, error));
  // The head is read first, so that the listing has every frame that it names.
  const newestWriter = writerNames(await repository.store.list(WRITERS)).at(-1);
  const writer = newestWriter === undefined ? undefined : await readJson<WriterState>(newestWriter);
  let chains = await readChains(repository, readJson);
  let spans = chains.flatMap((chain) => spansOf(chain, writer));
  if (spans.some(({ missing }) => missing !== undefined)) {
    // A listing may miss both the parts and the result while the writer joins segments.
    chains = await readChains(repository, readJson);
    spans = chains.flatMap((chain) => spansOf(chain, writer));
  }
  return { chains, spans, writer, problems: [...problems.values()].sort((a, b) => (a.name < b.name ? -1 : 1)) };
}

async function readChains(repository: Repository, readBase: (name: string) => Promise<Base | undefined>) {
  const chains = new Map<number, Chain>();
  const objects = await repository.store.list();
  const names = objects.flatMap(({ name }) => (parseName(name)?.kind === "base" ? name : []));
  const bases = new Map<string, Base | undefined>();
  await mapBounded(names, BASES_READ_AT_ONCE, async (name) => bases.set(name, await readBase(name)));
  for (const object of objects) {
    const named = parseName(object.name);
    if (!named) continue;
    const chain: Chain = chains.get(named.chain) ?? {
      number: named.chain,
      bases: [],
      segments: [],
      pruned: [],
      objects: [],
    };
    chains.set(named.chain, chain);
    chain.objects.push(object);
    if (named.kind === "segment") chain.segments.push({ ...named, ...object });
    if (named.kind === "end") chain.endFrame = Math.max(chain.endFrame ?? 0, named.frame);
    if (named.kind === "pruned") chain.pruned.push(named.frame);
    const base = bases.get(object.name);
    if (base) chain.bases.push(base);
  }
  return [...chains.values()]
    .sort((a, b) => a.number - b.number)
    .map((chain) => ({
      ...chain,
      bases: chain.bases.sort((a, b) => a.frame - b.frame || a.timeMs - b.timeMs),
      segments: withoutOverlaps(chain.segments),
    }));
}

/** A joined segment replaces its parts, which a killed writer may have left. */
function withoutOverlaps(segments: Segment[]): Segment[] {
  let covered = 0;
  return segments
    .sort((a, b) => a.firstFrame - b.firstFrame || b.lastFrame - a.lastFrame)
    .filter(({ lastFrame }) => {
      if (lastFrame <= covered) return false;
      covered = lastFrame;
      return true;
    });
}

export function spansOf(chain: Chain, writer: WriterState | undefined): Span[] {
  const head = writer?.head?.chain === chain.number ? writer.head : undefined;
  const lastKnownFrame = Math.max(
    head?.frame ?? 0,
    chain.endFrame ?? 0,
    chain.segments.at(-1)?.lastFrame ?? 0,
    chain.bases.at(-1)?.frame ?? 0,
  );
  const spans: Span[] = [];
  for (let bases = chain.bases; bases[0];) {
    const [first] = bases;
    if (!hasSnapshot(chain, first)) {
      bases = bases.slice(1);
      continue;
    }
    const segments: Segment[] = [];
    let next = first.frame;
    for (const segment of chain.segments) {
      if (segment.firstFrame > next) break;
      if (segment.lastFrame < next) continue;
      segments.push(segment);
      next = segment.lastFrame + 1;
    }
    const lastRevision = segments.at(-1)?.lastRevision ?? first.earliestRevision;
    const own = bases.filter((base) => base === first || (base.frame < next && base.revision <= lastRevision));
    bases = bases.slice(own.length);
    if (lastRevision < first.revision) continue;
    spans.push({
      chain: chain.number,
      bases: own,
      segments,
      firstRevision: first.revision,
      lastRevision,
      periods: periodsOf(first, segments, head?.frame === next - 1 ? head : undefined),
      missing: next <= lastKnownFrame && !chain.pruned.includes(next) ? segmentPattern(chain.number, next) : undefined,
    });
  }
  return spans;
}

/** Returns whether the snapshot of a base is there, with the right size. */
export const hasSnapshot = ({ objects }: Chain, { snapshot }: Base): boolean =>
  objects.some(({ name, bytes }) => name === snapshot.name && bytes === snapshot.bytes);

function periodsOf({ timeMs, frame, revision }: Base, segments: readonly Segment[], head?: Coverage): Period[] {
  const place = { firstFrame: frame, lastFrame: frame, afterRevision: revision, lastRevision: revision };
  const periods = [{ sinceMs: timeMs, untilMs: timeMs, ...place }];
  const final = segments.at(-1);
  const covered = head && final ? [...segments, { ...final, sinceMs: head.sinceMs, untilMs: head.untilMs }] : segments;
  for (const [at, { sinceMs, untilMs, firstFrame, lastFrame, afterRevision, lastRevision }] of covered.entries()) {
    const [last, previous] = [periods.at(-1)!, covered[at - 1]];
    const wasSetBack = previous !== undefined && sinceMs !== previous.sinceMs && sinceMs < previous.untilMs;
    if (sinceMs > last.untilMs || wasSetBack) {
      periods.push({ sinceMs, untilMs, firstFrame, lastFrame, afterRevision, lastRevision });
    } else Object.assign(last, { untilMs: Math.max(last.untilMs, untilMs), lastFrame, lastRevision });
  }
  return periods;
}
