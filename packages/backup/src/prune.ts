// Applies a retention policy to a repository, beside a writer and readers.
import { type Base, type Catalog, problemLines, readCatalog, spansOf } from "./catalog.ts";
import { snapshotProblem } from "./losses.ts";
import { parseName } from "./names.ts";
import { findReaders, type Presence } from "./presence.ts";
import { isIntact } from "./read.ts";
import { type Removal, removalOf } from "./removal.ts";
import type { Repository } from "./repository.ts";
import { keptBases, type Policy } from "./retention.ts";
import { type Refusal, RepositoryError, refusalOf } from "./store/object-store.ts";
import { heldBases } from "./undescribed.ts";

export interface PruneOptions extends Policy {
  readonly isDryRun?: boolean | undefined;
  /** Ends the reading of snapshots, before anything is removed. */
  readonly signal?: AbortSignal | undefined;
}

export interface Pruned {
  /** The bases that stay, with their reasons, and those that go, with none. */
  readonly bases: readonly { readonly base: Base; readonly keptAs: readonly string[] }[];
  readonly objects: number;
  readonly bytes: number;
  /** The reader because of which the objects are still there. */
  readonly postponedFor: Presence | undefined;
  /** About objects that cannot be read. */
  readonly warnings: readonly string[];
  /** Whether a damaged base is left, which the rules could not be applied to. */
  readonly hasDamage: boolean;
  /** What can be restored afterwards. */
  readonly remaining: Catalog;
}

export async function prune(repository: Repository, options: PruneOptions): Promise<Pruned> {
  const catalog = await readCatalog(repository);
  const nowMs = Date.now();
  const kept = keptBases(catalog, options, nowMs);
  const held = heldBases(catalog, options, nowMs);
  const plan = (): { removal: Removal; bases: Pruned["bases"] } => {
    const removal = removalOf(catalog, { kept, held }, nowMs);
    const bases = catalog.chains
      .flatMap((chain) => chain.bases)
      .filter((base) => kept.has(base) || removal.descriptions.includes(base.name))
      .map((base) => ({ base, keptAs: kept.get(base) ?? [] }));
    return { removal, bases };
  };
  let { removal, bases } = plan();
  const problem = obstacle(repository, catalog, options);
  if (problem) throw new RepositoryError(problem);
  const warnings = problemLines(catalog);
  let hasDamage = catalog.problems.some(({ name, refusal }) => !refusal && !removal.descriptions.includes(name));
  const all = bases.map(({ base }) => base);
  let checked = successors(bases, removal);
  // Newest first, because a base that stays for a later one has to be checked in turn.
  for (const [at, base] of [...all.entries()].reverse()) {
    if (!checked.includes(base)) continue;
    const [isNewest, before] = [at === all.length - 1, all[at - 1]];
    const { damage, refusal } = await check(repository, base, options.signal);
    // An older snapshot in an archive cannot be checked, and is taken to be intact.
    if (damage === undefined || (refusal === "archived" && !isNewest)) continue;
    if (isNewest && refusal) throw new RepositoryError(`${damage}; nothing was removed, as that is the newest base`);
    if (isNewest || !before)
      throw new RepositoryError(`${damage}; nothing was removed: remove ${repository.pathOf(base.name)} first`);
    hasDamage ||= !refusal;
    warnings.push(`${damage}; the base before it stays`);
    kept.set(before, ["the next base cannot be read"]);
    ({ removal, bases } = plan());
    checked = successors(bases, removal);
  }
  const objects = removal.descriptions.length + removal.objects.length;
  const postponedFor = options.isDryRun ? undefined : await remove(repository, removal);
  const bytes = removal.objects.reduce((sum, object) => sum + object.bytes, 0);
  return { bases, objects, bytes, postponedFor, warnings, hasDamage, remaining: catalogWithout(catalog, removal) };
}

/** Says why the snapshot of a base cannot be used, if it cannot. */
async function check(
  repository: Repository,
  base: Base,
  signal: AbortSignal | undefined,
): Promise<{ damage?: string; refusal?: Refusal }> {
  try {
    if (await isIntact(repository, base, signal)) return {};
    return { damage: `${repository.pathOf(base.snapshot.name)} is damaged: its checksum does not match` };
  } catch (error) {
    const refusal = refusalOf(error);
    if (!refusal) throw error;
    return { damage: (error as Error).message, refusal };
  }
}

/** Returns the bases that must be good before others go: the newest, and each that loses the one it falls back on. */
function successors(bases: Pruned["bases"], { descriptions }: Removal): Base[] {
  const goes = (at: number): boolean => bases[at]?.keptAs.length === 0;
  if (descriptions.length === 0) return [];
  const isChecked = (base: Base, at: number): boolean =>
    at === bases.length - 1 || (goes(at - 1) && bases[at - 1]!.base.chain === base.chain);
  return bases.flatMap(({ base }, at) => (!goes(at) && isChecked(base, at) ? base : []));
}

function obstacle(repository: Repository, catalog: Catalog, { droppedChains = [] }: Policy): string | undefined {
  const newest = catalog.chains.flatMap(({ bases }) => bases).at(-1);
  const loss = newest && snapshotProblem(repository, catalog, newest);
  if (loss) return `${loss}; nothing was removed: remove ${repository.pathOf(newest.name)} first`;
  const newestChain = catalog.spans.at(-1)?.chain ?? 0;
  const wrong = droppedChains.find((chain) => chain >= newestChain || chain < 1);
  if (wrong === undefined) return undefined;
  return `--drop-chain=${wrong} must be a chain before the newest, ${newestChain}; nothing was removed`;
}

/**
 * Returns the reader for which it has stopped. A reader announces itself before it reads the descriptions, and this looks
 * for readers after it has removed them. So either the reader does not choose a removed base, or its data stays.
 */
async function remove(repository: Repository, removal: Removal): Promise<Presence | undefined> {
  const { store } = repository;
  const { active, gone } = await findReaders(repository);
  // A bucket may protect them, and they do no harm.
  await store.remove(gone).catch(() => {});
  if (removal.descriptions.length + removal.objects.length === 0) return undefined;
  if (active) return active;
  const mark = async (): Promise<true> => {
    for (const name of removal.markers) await store.write(name, Buffer.from("\n"));
    return true;
  };
  const isMarked = await mark().catch(() => false);
  await store.remove(removal.descriptions);
  const { active: late } = await findReaders(repository);
  if (late) return late;
  const names = removal.objects.map(({ name }) => name);
  const isSnapshot = (name: string): boolean => parseName(name)?.kind === "snapshot";
  // On a full disk, this makes room for the markers.
  await store.remove(names.filter(isSnapshot));
  if (!isMarked) await mark();
  await store.remove(names.filter((name) => !isSnapshot(name)));
  return undefined;
}

function catalogWithout(catalog: Catalog, { descriptions, objects }: Removal): Catalog {
  const names = new Set([...descriptions, ...objects.map(({ name }) => name)]);
  const chains = catalog.chains.map((chain) => ({
    ...chain,
    bases: chain.bases.filter(({ name }) => !names.has(name)),
    segments: chain.segments.filter(({ name }) => !names.has(name)),
  }));
  return { ...catalog, chains, spans: chains.flatMap((chain) => spansOf(chain, catalog.writer)) };
}
