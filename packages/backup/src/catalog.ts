// What a repository has, and which revisions and times can be restored from it. Reads no segment, and needs no key.
import { type Coverage, parseName, type Segment, segmentPattern, WRITERS } from "./names.ts";
import { type StoredObject, UnusableObjectError } from "./store/object-store.ts";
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
}

/** What the writer says of itself every few seconds. */
export interface WriterState {
  readonly host: string;
  readonly pid: number;
  /** Tells process IDs of different boots and containers apart. */
  readonly pidSpace: string;
  readonly aliveMs: number;
  readonly isStopped: boolean;
  /** The last frame. An idle cluster needs no new frame, so the coverage may go beyond the frame's own. */
  readonly head?: (Coverage & { readonly chain: number; readonly frame: number }) | undefined;
}

/** Consecutive revisions that can all be restored. */
export interface Span {
  readonly chain: number;
  /** At least one, oldest first. */
  readonly bases: readonly Base[];
  readonly segments: readonly Segment[];
  readonly firstRevision: number;
  readonly lastRevision: number;
  /** The times that can be restored. Between two periods the writer was away, and got the changes late. */
  readonly periods: readonly Coverage[];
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
  /** Everything in the chain's folder, including segments that were joined and snapshots without a description. */
  readonly objects: StoredObject[];
}

export interface Catalog {
  readonly chains: readonly Chain[];
  readonly spans: readonly Span[];
  readonly writer: WriterState | undefined;
  /** One line for each description that cannot be read. */
  readonly problems: readonly string[];
}

export async function readCatalog(repository: Repository): Promise<Catalog> {
  const problems: string[] = [];
  const readJson = <T extends object>(name: string): Promise<T | undefined> =>
    repository.readJson<T>(name).catch((error: unknown) => {
      if (!(error instanceof UnusableObjectError)) throw error;
      problems.push(error.message);
      return undefined;
    });
  // The head is read first, so that the listing has every frame that it names.
  const newestWriter = (await repository.store.list(WRITERS))
    .map(({ name }) => name)
    .sort()
    .at(-1);
  const writer = newestWriter === undefined ? undefined : await readJson<WriterState>(newestWriter);
  let chains = await readChains(repository, readJson);
  let spans = chains.flatMap((chain) => spansOf(chain, writer));
  if (spans.some(({ missing }) => missing !== undefined)) {
    // A listing may miss both the parts and the result while the writer joins segments.
    chains = await readChains(repository, readJson);
    spans = chains.flatMap((chain) => spansOf(chain, writer));
  }
  return { chains, spans, writer, problems: [...new Set(problems)] };
}

async function readChains(repository: Repository, readBase: (name: string) => Promise<Base | undefined>) {
  const chains = new Map<number, Chain>();
  for (const object of await repository.store.list()) {
    const named = parseName(object.name);
    if (!named) continue;
    const chain = chains.get(named.chain) ?? { number: named.chain, bases: [], segments: [], pruned: [], objects: [] };
    chains.set(named.chain, chain);
    chain.objects.push(object);
    if (named.kind === "segment") chain.segments.push({ ...named, ...object });
    if (named.kind === "pruned") chain.pruned.push(named.frame);
    const base = named.kind === "base" ? await readBase(object.name) : undefined;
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

function spansOf(chain: Chain, writer: WriterState | undefined): Span[] {
  const head = writer?.head?.chain === chain.number ? writer.head : undefined;
  const lastKnownFrame = Math.max(
    head?.frame ?? 0,
    chain.segments.at(-1)?.lastFrame ?? 0,
    chain.bases.at(-1)?.frame ?? 0,
  );
  const spans: Span[] = [];
  for (let bases = chain.bases; bases[0]; ) {
    const [first] = bases;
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
      periods: periodsOf(first, head?.frame === next - 1 ? [...segments, head] : segments),
      missing: next <= lastKnownFrame && !chain.pruned.includes(next) ? segmentPattern(chain.number, next) : undefined,
    });
  }
  return spans;
}

function periodsOf({ timeMs }: Base, covered: readonly Coverage[]): Coverage[] {
  const periods = [{ sinceMs: timeMs, untilMs: timeMs }];
  for (const { sinceMs, untilMs } of covered) {
    const last = periods.at(-1)!;
    if (sinceMs > last.untilMs) periods.push({ sinceMs, untilMs });
    else last.untilMs = Math.max(last.untilMs, untilMs);
  }
  return periods;
}
