// Finds where an earlier run has ended.
import {
  type Base,
  type Checkpoint,
  decodeFrames,
  type Frame,
  type Repository,
  readCatalog,
  snapshotProblem,
} from "@etcd-ts/backup";

export interface Resumption {
  /** Number for the next chain. */
  readonly nextChain: number;
  /** The frame to continue from, and otherwise the reason for a new chain. */
  readonly last: Frame | undefined;
  readonly reason: string;
  /** The newest base, if all changes after it are there. */
  readonly base: Base | undefined;
  /** The last hash, if the last segment has one, as it does after a run that has ended in order. */
  readonly checkpoint?: Checkpoint | undefined;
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
  const bytes = await repository.readBytes(segment.name);
  let frames: Frame[];
  try {
    frames = bytes ? [...decodeFrames(bytes, segment.name)] : [];
  } catch (error) {
    return anew((error as Error).message);
  }
  const last = frames.at(-1);
  if (last?.header.id !== repository.id || last.header.frame !== segment.lastFrame) {
    return anew(`${segment.name} had the content of another segment`);
  }
  const span = spans.at(-1);
  const newest = span?.segments.at(-1) === segment ? span.bases.at(-1) : undefined;
  const base = newest && snapshotProblem(repository, catalog, newest) === undefined ? newest : undefined;
  const checkpoint = frames.findLast(({ header }) => header.checkpoint)?.header.checkpoint;
  return { nextChain, last, reason: "", base, checkpoint };
}
