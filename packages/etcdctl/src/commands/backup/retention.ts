// Decides which bases stay, and which objects can go without breaking them.
import { type Base, type Catalog, type Chain, parseName, prunedName } from "@etcd-ts/backup";
import { PERIODS } from "./periods.ts";

export interface Policy {
  /** By `last` and the names of the periods; 0 or absent keeps none. */
  readonly counts: Readonly<Record<string, number>>;
  readonly withinMs?: number | undefined;
}

/** Returns the bases to keep, each with the reasons. Only bases that can be restored count towards the numbers. */
export function keptBases({ spans }: Catalog, { counts, withinMs }: Policy): Map<Base, string[]> {
  const newestFirst = spans.flatMap(({ bases }) => bases).reverse();
  const kept = new Map<Base, string[]>();
  const keep = (bases: readonly Base[], reason: string): void => {
    for (const base of bases) kept.set(base, [...(kept.get(base) ?? []), reason]);
  };
  keep(newestFirst.slice(0, Math.max(1, counts["last"] ?? 0)), "last");
  for (const { name, idOf } of PERIODS) {
    const ids = newestFirst.map(({ timeMs }) => idOf(new Date(timeMs)));
    keep(newestFirst.filter((_, at) => ids[at] !== ids[at - 1]).slice(0, counts[name] ?? 0), name);
  }
  if (withinMs !== undefined) {
    const startMs = (spans.at(-1)?.periods.at(-1)?.untilMs ?? 0) - withinMs;
    // The moment at the start needs the base before it.
    keep(
      newestFirst.filter((_, at) => (newestFirst[at - 1]?.timeMs ?? Number.POSITIVE_INFINITY) > startMs),
      "within",
    );
  }
  return kept;
}

export interface Removal {
  /** Objects to write before segments are removed. They tell a gap made on purpose from a lost segment. */
  readonly markers: string[];
  /** To remove first, so that an interrupted run leaves no base without its snapshot or changes. */
  readonly descriptions: string[];
  readonly objects: Chain["objects"];
}

/** Nothing from the newest kept base on is removed: the writer may be working there. */
export function removalOf({ chains }: Catalog, kept: ReadonlyMap<Base, unknown>): Removal {
  const removal: Removal = { markers: [], descriptions: [], objects: [] };
  const newest = chains.flatMap(({ bases }) => bases).findLast((base) => kept.has(base));
  for (const chain of chains) {
    if (!newest || chain.number > newest.chain) break;
    const { bases } = chain;
    const needed = new Set<string>();
    // A base is complete in the frames up to the next base, or in those that reach its own revision.
    const ranges = bases.flatMap((base, at) => {
      if (!kept.has(base)) return [];
      needed.add(base.name).add(base.snapshot.name);
      const nextFrame = base === newest ? undefined : bases[at + 1]?.frame;
      return [{ base, endFrame: nextFrame ?? Number.POSITIVE_INFINITY }];
    });
    let lastNeeded: number | undefined;
    for (const { name, firstFrame, lastFrame, afterRevision } of chain.segments) {
      const isNeeded = ranges.some(
        ({ base, endFrame }) => lastFrame >= base.frame && (firstFrame <= endFrame || afterRevision < base.revision),
      );
      if (isNeeded) needed.add(name);
      else if (lastNeeded === firstFrame - 1) removal.markers.push(prunedName(chain.number, firstFrame));
      lastNeeded = isNeeded ? lastFrame : undefined;
    }
    const firstKeptFrame = ranges[0]?.base.frame ?? Number.POSITIVE_INFINITY;
    for (const frame of chain.pruned) if (frame > firstKeptFrame) needed.add(prunedName(chain.number, frame));
    for (const object of chain.objects) {
      if (needed.has(object.name) || (chain.number === newest.chain && isAfter(object.name, newest))) continue;
      if (object.name.endsWith(".json")) removal.descriptions.push(object.name);
      else removal.objects.push(object);
    }
  }
  return removal;
}

/** Returns whether an object of the newest base's chain is later than that base. */
function isAfter(name: string, newest: Base): boolean {
  const named = parseName(name);
  return named?.kind === "segment" ? named.lastFrame >= newest.frame : named?.kind !== "pruned" && name > newest.name;
}
