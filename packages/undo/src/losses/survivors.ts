// Proves that a gap of a backup has lost no key, without reading the base snapshots on its two sides.
import type { Source } from "@etcd-ts/sources";

/**
 * Keys that have existed at some time after a gap. Each is given as the revision since which it had been intact by then:
 * that of its creation, or of its last update if an update can begin its deletion.
 */
export type Survivors = readonly number[];

/** Returns whether as many keys have outlived the gap after a part as that part had at its end. */
export async function isLossless(part: Source, survivors: Survivors): Promise<boolean> {
  const { last } = await part.revisions();
  // The comparison that follows reports a damaged part.
  const countMax = await part.keyCountMax?.().catch(() => undefined);
  return survivors.reduce((count, since) => count + Number(since <= last), 0) === countMax;
}
