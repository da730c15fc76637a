// Finds what a source has, and the cluster has lost. The source's history adds when that happened.
import { CompactedError, partsOf, type Source } from "@etcd-ts/sources";
import type { Deletions, DeletionsRequest } from "./request.ts";
import { type EarlierPart, type SearchedPart, searchOnce, type State } from "./search.ts";

/** A compaction during the search ends it. It is then repeated with the history that is left. */
const ATTEMPTS = 3;

/** Examines a repository's parts before its gaps too, unless the request has a first revision. */
export async function findDeletions(source: Source, request: DeletionsRequest): Promise<Deletions> {
  let { survivors, ...found } = await searchPart(source, request);
  let comparedGaps = 0;
  let comparesGaps = !request.omitsGaps;
  let latest: State | undefined;
  for await (const part of partsOf(source)) {
    if (request.isEnough?.(found.entries)) break;
    const next = found.parts.at(-1) as Source;
    if (request.from !== undefined || (next.about.sinceMs ?? 0) < (request.sinceMs ?? 0)) break;
    if (part === source) continue;
    // What was lost in a gap is a difference between its two sides, unless the cluster was replaced in between.
    const [before, { first }, { clusterId }] = [await part.revisions(), await next.revisions(), source.about];
    comparesGaps &&= before.last < first && part.about.clusterId === clusterId;
    const cluster = comparesGaps
      ? async () => ({ keys: next, id: BigInt(`0x${clusterId}`), revision: first })
      : undefined;
    latest ??=
      isCompared(found) && request.cluster ? await request.cluster() : { keys: source, revision: found.lastRevision };
    const wantsGap = request.wantsGap?.(before, comparedGaps) ?? true;
    const earlier = await searchPart(
      part,
      { ...request, cluster, takesAnyCluster: false },
      { latest, wantsGap, survivors },
    );
    survivors = earlier.survivors;
    if (earlier.compared) comparedGaps++;
    found = {
      ...found,
      entries: [...found.entries, ...earlier.entries.map((each) => ({ ...each, isInGap: each.isUndated }))],
      routineKeys: found.routineKeys + earlier.routineKeys,
      firstRevision: earlier.firstRevision,
      gapFailure: found.gapFailure ?? earlier.compared?.failure,
      skippedGaps: (found.skippedGaps ?? 0) + (earlier.skippedGaps ?? 0),
      parts: [...found.parts, part],
    };
  }
  return found;
}

/** Returns whether the states of the keys are those in the cluster. */
export const isCompared = ({ compared }: Pick<Deletions, "compared">): boolean =>
  compared?.kinship === "same" || compared?.kinship === "unknown";

async function searchPart(source: Source, request: DeletionsRequest, earlier?: EarlierPart): Promise<SearchedPart> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await searchOnce(source, request, earlier);
    } catch (error) {
      if (!(error instanceof CompactedError) || attempt === ATTEMPTS) throw error;
    }
  }
}
