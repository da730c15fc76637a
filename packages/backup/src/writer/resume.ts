// Finds where an earlier run has ended.
import {
  type Base,
  type Checkpoint,
  decodeFrames,
  type Frame,
  isInTurn,
  isLost,
  latestProblem,
  type Repository,
  quickProblem,
  readCatalog,
  snapshotProblem,
} from "../index.ts";

export interface Resumption {
  /** Number for the next chain. */
  readonly nextChain: number;
  /** The frame to continue from, and otherwise the reason for a new chain. */
  readonly last: Pick<Frame, "header" | "checksum"> | undefined;
  readonly reason: string;
  /** The newest base, if all changes after it are there. */
  readonly base: Base | undefined;
  /** Names what the newest base lacks, if that is why `base` is undefined. */
  readonly loss?: string | undefined;
  /** The pattern for the name of a segment that is lost after the last span. */
  readonly gap?: string | undefined;
  /** The last hash, if the last segment has one, as it does after a run that has ended in order. */
  readonly checkpoint?: Checkpoint | undefined;
  /** Size of the changes after `base`, as stored. */
  readonly changeBytes?: number | undefined;
  /** The time from which the next scheduled base is counted. */
  readonly scheduleMs?: number | undefined;
}

export async function findResumption(repository: Repository): Promise<Resumption> {
  const catalog = await readCatalog(repository);
  const { chains, spans, writer } = catalog;
  const chain = chains.at(-1);
  const head = writer?.head;
  const nextChain = Math.max(chain?.number ?? 0, head?.chain ?? 0) + 1;
  const anew = (reason: string): Resumption => ({ nextChain, last: undefined, reason, base: undefined });
  if (nextChain === 1) return anew("the first backup");
  const segment = chain?.segments.at(-1);
  const knownFrame = Math.max(head?.chain === nextChain - 1 ? head.frame : 0, chain?.bases.at(-1)?.frame ?? 0);
  if (segment?.chain !== nextChain - 1 || segment.lastFrame < knownFrame) {
    return anew(`the last segment of chain ${nextChain - 1} was missing`);
  }
  let last: Resumption["last"];
  let checkpoint: Checkpoint | undefined;
  try {
    for await (const { header, checksum } of decodeFrames(
      (await repository.store.read(segment.name)) ?? [],
      segment.name,
    )) {
      last = { header, checksum };
      checkpoint = header.checkpoint ?? checkpoint;
    }
  } catch (error) {
    if (!isLost(error)) throw error;
    return anew(error.message);
  }
  if (last?.header.id !== repository.id || last.header.frame !== segment.lastFrame) {
    return anew(`${segment.name} had the content of another segment`);
  }
  const span = spans.at(-1);
  const newest = span?.segments.at(-1) === segment ? span.bases.at(-1) : undefined;
  const listed = newest && snapshotProblem(repository, catalog, newest) === undefined ? newest : undefined;
  const problem = span && listed && (await quickProblem(repository, span, listed));
  const base = problem ? undefined : listed;
  const loss = problem ?? (base || chain?.bases.length === 0 ? undefined : latestProblem(repository, catalog));
  const after = span?.segments.filter(({ lastFrame }) => base && lastFrame >= base.frame) ?? [];
  const changeBytes = after.reduce((sum, { bytes }) => sum + bytes, 0);
  const scheduleMs = (span?.bases.findLast(isInTurn) ?? span?.bases[0])?.timeMs;
  return { nextChain, last, reason: "", base, loss, gap: span?.missing, checkpoint, changeBytes, scheduleMs };
}
