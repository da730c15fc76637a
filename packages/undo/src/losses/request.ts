// What a search for deletions is asked, and what it returns.
import type { Encryption } from "@etcd-ts/kubernetes";
import type { KeySpan, Revisions, Source } from "@etcd-ts/sources";
import type { Kinship, LiveCluster } from "./comparison.ts";
import type { Deletion } from "./entry.ts";

export interface DeletionsRequest {
  readonly span: KeySpan;
  readonly encryption: Encryption;
  /** The API server's --etcd-prefix; undefined to find it. */
  readonly etcdPrefix?: string | undefined;
  /** The first revision to examine. Default: the oldest. */
  readonly from?: number | undefined;
  /** Only for a source with times. */
  readonly sinceMs?: number | undefined;
  readonly includesRoutine?: boolean | undefined;
  /** Returns the cluster with which a snapshot or a backup is compared. */
  readonly cluster?: (() => Promise<LiveCluster>) | undefined;
  /** The keys that another cluster lacks are lost too, because they are going to be restored into it. */
  readonly takesAnyCluster?: boolean | undefined;
  /** Does not compare the two sides of a backup's gaps, which needs two of its bases at a time. */
  readonly omitsGaps?: boolean | undefined;
  /**
   * Returns whether the gap after a part of a backup is compared, which reads a base snapshot. Default: all that
   * may have lost a key.
   * @param comparedGaps the number of newer gaps that have been compared
   */
  readonly wantsGap?: ((before: Revisions, comparedGaps: number) => boolean) | undefined;
  /** Returns whether the earlier parts of a backup are of no interest. */
  readonly isEnough?: (entries: readonly Deletion[]) => boolean;
  readonly signal?: AbortSignal | undefined;
}

export interface Deletions {
  /** Newest first, including those that are back. */
  readonly entries: readonly Deletion[];
  /** The revisions that were examined. */
  readonly firstRevision: number;
  readonly lastRevision: number;
  /** Number of keys that routine deletions have removed. */
  readonly routineKeys: number;
  /** Undefined if no cluster was given. `failure` is set if it could not be read. */
  readonly compared?:
    | { readonly kinship?: Kinship; readonly revision?: number; readonly failure?: unknown }
    | undefined;
  /** Why the two sides of a gap could not be compared. */
  readonly gapFailure?: unknown;
  /** Number of gaps that may have lost a key, and that the request did not want compared. */
  readonly skippedGaps?: number;
  /** The parts of the source that were examined, newest first. */
  readonly parts: readonly Source[];
}
