// Losses that a listing shows, beyond the missing segments that the spans name.
import type { Base, Catalog } from "./catalog.ts";
import { chainFolder } from "./names.ts";
import type { Repository } from "./repository.ts";

/** Says so if the writer has begun a chain after the last span: its base is unfinished, or lost. */
export function newestChainProblem(repository: Repository, { chains, spans, writer }: Catalog): string | undefined {
  const newest = Math.max(chains.at(-1)?.number ?? 0, writer?.head?.chain ?? 0);
  if (newest <= (spans.at(-1)?.chain ?? newest)) return undefined;
  return `${repository.pathOf(chainFolder(newest))} has no complete base, so the newest changes cannot be restored`;
}

/** Says so if the snapshot of a base is missing or has another size. */
export function snapshotProblem(repository: Repository, { chains }: Catalog, base: Base): string | undefined {
  const { name, bytes } = base.snapshot;
  const found = chains.find(({ number }) => number === base.chain)?.objects.find((object) => object.name === name);
  if (found?.bytes === bytes) return undefined;
  return `${repository.pathOf(name)} is ${found ? `damaged: it has ${found.bytes} bytes instead of ${bytes}` : "missing"}`;
}
