// Finds where an earlier run has ended.
import { type Base, decodeFrames, type Frame, type Repository, readCatalog } from "@etcd-ts/cli/repository";

export interface Resumption {
  /** Number for the next chain. */
  readonly nextChain: number;
  /** The frame to continue from, and otherwise the reason for a new chain. */
  readonly last: Frame | undefined;
  readonly reason: string;
  /** The newest base, if all changes after it are there. */
  readonly base: Base | undefined;
}

export async function findResumption(repository: Repository): Promise<Resumption> {
  const { chains, spans, writer } = await readCatalog(repository);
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
  let last: Frame | undefined;
  try {
    last = bytes && [...decodeFrames(bytes, segment.name)].at(-1);
  } catch (error) {
    return anew((error as Error).message);
  }
  if (last?.header.id !== repository.id || last.header.frame !== segment.lastFrame) {
    return anew(`${segment.name} had the content of another segment`);
  }
  const span = spans.at(-1);
  return { nextChain, last, reason: "", base: span?.segments.at(-1) === segment ? span.bases.at(-1) : undefined };
}
