// Finds out whether the latest restore point is the state after a wipe or a mass deletion.
import { isFarFewer, RepositoryError, replacedSpans, type Span } from "@etcd-ts/backup";
import { keyCountMax } from "./key-count.ts";
import type { Opened } from "./open.ts";
import type { Reached } from "./replay.ts";

/** A cluster that has worked for this long with fewer keys is meant to have them. A repository keeps its predecessor. */
const ACCEPTED_AFTER_MS = 7 * 24 * 3_600_000;

/** A restore point with far more keys than the latest. */
export interface FullPoint {
  readonly chain: number;
  readonly revision: number;
  readonly count: number;
}

const endMsOf = ({ periods }: Span): number => periods.at(-1)!.untilMs;

export async function pointBeforeLoss(opened: Opened, { keys }: Reached): Promise<FullPoint | undefined> {
  const { spans } = opened.catalog;
  const latest = spans.at(-1)!;
  const isFull = ({ count }: FullPoint): boolean => isFarFewer(keys.count, count);
  // The newest base may have been saved and compacted after the loss.
  const recent = [
    ...spans
      .flatMap(({ bases }) => bases)
      .slice(-2)
      .map(({ chain, revision, keys: count = 0 }) => ({ chain, revision, count })),
    ...(keys.full ? [{ chain: latest.chain, ...keys.full }] : []),
  ].findLast(isFull);
  if (recent?.chain === latest.chain) return recent;

  // An earlier chain goes on after its last base, and may have got all its keys since.
  const replaced = replacedSpans(opened.catalog).filter(
    (span) => keys.count === 0 || endMsOf(latest) - endMsOf(span) < ACCEPTED_AFTER_MS,
  );
  for (const span of replaced.toReversed()) {
    const end = await endOf(opened, span);
    if (isFull(end)) return end;
  }
  return recent;
}

/** Returns the last base if the changes after it are damaged, which must not stop the restore of another chain. */
async function endOf({ repository }: Opened, span: Span): Promise<FullPoint> {
  const { chain, lastRevision, bases } = span;
  try {
    return { chain, revision: lastRevision, count: (await keyCountMax(repository, span, lastRevision)) ?? 0 };
  } catch (error) {
    if (!(error instanceof RepositoryError)) throw error;
    const { revision, keys: count = 0 } = bases.at(-1)!;
    return { chain, revision, count };
  }
}
