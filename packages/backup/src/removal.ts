// Finds the objects that can go without breaking the bases that stay.
import { type Base, type Catalog, type Chain, hasSnapshot } from "./catalog.ts";
import { baseName, endName, parseName, prunedName, replacedName } from "./names.ts";
import { replacedSpans } from "./replaced.ts";
import { DAY_MS } from "./time.ts";
import { mayNeed, type Undescribed } from "./undescribed.ts";

export interface Removal {
  /** Objects to write before segments are removed. They tell a gap made on purpose from a lost segment. */
  readonly markers: string[];
  /** To remove first, so that an interrupted run leaves no base without its snapshot or changes. */
  readonly descriptions: string[];
  readonly objects: Chain["objects"];
}

/** The bases that stay. */
export interface Staying {
  readonly kept: ReadonlyMap<Base, unknown>;
  readonly held: readonly Undescribed[];
}

/** Nothing from the newest kept base on is removed: the writer may be working there. */
export function removalOf(catalog: Catalog, { kept, held }: Staying, nowMs: number): Removal {
  const removal: Removal = { markers: [], descriptions: [], objects: [] };
  const newest = catalog.chains.flatMap(({ bases }) => bases).findLast((base) => kept.has(base));
  const replaced = replacedSpans(catalog).map(({ chain }) => chain);
  for (const chain of catalog.chains) {
    if (!newest || chain.number > newest.chain) break;
    const needed = neededIn(
      chain,
      { kept, held: held.filter((each) => each.chain === chain.number) },
      newest,
      removal.markers,
    );
    if (needed.size > 0 && replaced.includes(chain.number)) {
      // The chain that shows it may be removed.
      const marker = replacedName(chain.number);
      needed.add(marker);
      if (!chain.objects.some(({ name }) => name === marker)) removal.markers.push(marker);
    }
    if (needed.size > 0 && chain.endFrame !== undefined) needed.add(endName(chain.number, chain.endFrame));
    const described = new Set(chain.bases.flatMap(({ name, snapshot }) => [name, snapshot.name]));
    // If the clock was set back, the snapshot that is being saved has an earlier name than the newest base.
    const unfinishedAfter = newest.timeMs > nowMs ? baseName(chain.number, nowMs - DAY_MS) : newest.name;
    const isWriters = (name: string): boolean => {
      const named = parseName(name);
      if (named?.kind === "segment") return named.lastFrame >= newest.frame;
      return named?.kind === "snapshot" && !described.has(name) && name > unfinishedAfter;
    };
    for (const object of chain.objects) {
      if (needed.has(object.name) || (chain.number === newest.chain && isWriters(object.name))) continue;
      if (object.name.endsWith(".json")) removal.descriptions.push(object.name);
      else removal.objects.push(object);
    }
  }
  return removal;
}

/** Returns the names that the kept bases need, and adds a marker for each gap that the rest will leave. */
function neededIn(chain: Chain, { kept, held }: Staying, newest: Base, markers: string[]): Set<string> {
  const { bases } = chain;
  const needed = new Set<string>();
  // A base is complete in the frames up to the next base, or in those that reach the revision of either.
  const ranges = bases.flatMap((base, at) => {
    if (!kept.has(base)) return [];
    const next = base === newest ? undefined : bases.slice(at + 1).find((each) => hasSnapshot(chain, each));
    // It also stands in for later bases that have lost their snapshots, whose descriptions tell a restore so.
    for (const each of bases.slice(at, next && bases.indexOf(next))) needed.add(each.name).add(each.snapshot.name);
    return [{ base, endFrame: next?.frame ?? Number.POSITIVE_INFINITY, endRevision: next?.revision ?? 0 }];
  });
  for (const { name } of held)
    for (const end of [".json", ".db.gz", ".db.gz.age"]) needed.add(name.replace(/\.json$/, end));
  const heldNeeds = held.map((each) => mayNeed(chain, each));
  let lastNeeded: number | undefined;
  for (const segment of chain.segments) {
    const { name, firstFrame, lastFrame, afterRevision } = segment;
    const isNeeded =
      heldNeeds.some((needs) => needs(segment)) ||
      ranges.some(
        ({ base, endFrame, endRevision }) =>
          lastFrame >= base.frame &&
          (firstFrame <= endFrame || (lastNeeded !== undefined && afterRevision < endRevision)),
      );
    if (isNeeded) needed.add(name);
    else if (lastNeeded === firstFrame - 1) markers.push(prunedName(chain.number, firstFrame));
    lastNeeded = isNeeded ? lastFrame : undefined;
  }
  const firstKeptFrame = held.length > 0 ? 0 : (ranges[0]?.base.frame ?? Number.POSITIVE_INFINITY);
  for (const frame of chain.pruned) if (frame > firstKeptFrame) needed.add(prunedName(chain.number, frame));
  return needed;
}
