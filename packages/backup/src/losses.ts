// Losses that show without reading the data, beyond the missing segments that the spans name.
import type { Base, Catalog, Span } from "./catalog.ts";
import { chainFolder } from "./names.ts";
import type { Repository } from "./repository.ts";
import { isLost } from "./store/object-store.ts";

/** Says so if the writer has begun a chain after the last span: its base is unfinished, or lost. */
export function newestChainProblem(
  repository: Repository,
  { chains, spans, writer, problems }: Catalog,
): string | undefined {
  const newest = Math.max(chains.at(-1)?.number ?? 0, writer?.head?.chain ?? 0);
  if (newest <= (spans.at(-1)?.chain ?? newest)) return undefined;
  const refused = problems.findLast(({ name, refusal }) => refusal && name.startsWith(`${chainFolder(newest)}/`));
  const problem = `${repository.pathOf(chainFolder(newest))} has no complete base, so the newest changes cannot be restored`;
  return refused ? `${problem}: ${refused.text}` : problem;
}

/** Says why the newest changes cannot be restored; undefined if they can, as far as a listing shows. */
export function latestProblem(repository: Repository, catalog: Catalog): string | undefined {
  const span = catalog.spans.at(-1);
  if (span?.missing !== undefined) return `${repository.pathOf(span.missing)} is missing`;
  const newest = catalog.chains.at(-1)?.bases.at(-1);
  const lost = newest && !span?.bases.includes(newest) ? snapshotProblem(repository, catalog, newest) : undefined;
  const nothing = span ? undefined : (catalog.problems.at(-1)?.text ?? "no base snapshot has been completed");
  return lost ?? nothing ?? newestChainProblem(repository, catalog);
}

/** Says so if a segment after a base is empty, or if the store does not hand out its snapshot. */
export async function quickProblem(
  repository: Repository,
  { segments }: Span,
  base: Base,
): Promise<string | undefined> {
  const empty = segments.find(({ lastFrame, bytes }) => lastFrame >= base.frame && bytes === 0);
  if (empty) return `${repository.pathOf(empty.name)} is damaged: it is empty`;
  try {
    await repository.store.probe(base.snapshot.name);
    return undefined;
  } catch (error) {
    if (!isLost(error)) throw error;
    return error.message;
  }
}

/** Says so if the snapshot of a base is missing or has another size. */
export function snapshotProblem(repository: Repository, { chains }: Catalog, base: Base): string | undefined {
  const { name, bytes } = base.snapshot;
  const found = chains.find(({ number }) => number === base.chain)?.objects.find((object) => object.name === name);
  if (found?.bytes === bytes) return undefined;
  return `${repository.pathOf(name)} is ${found ? `damaged: it has ${found.bytes} bytes instead of ${bytes}` : "missing"}`;
}
