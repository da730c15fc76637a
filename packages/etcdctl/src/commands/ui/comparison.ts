// Compares what the page shows with the present. That is the end of a snapshot or backup, or else the live cluster.
import { containsSpan, type KeySource, type KeySpan, readKey, type StoredKey, UnreadableError } from "@etcd-ts/sources";
import type { ClusterKeys } from "../../sources/cluster-keys.ts";
import { latin1 } from "./names.ts";
import type { Shown } from "./source.ts";

/** Number of remembered comparisons of two values. */
const KNOWN_MAX = 20_000;

export type Fate = "deleted" | "added" | "changed" | undefined;

/** One side of a comparison. Revision 0 is the latest. */
export interface Side {
  readonly keys: KeySource;
  readonly revision: number;
}

export interface Compared {
  readonly revision: number;
  /** Compare a snapshot or backup with the live cluster. */
  readonly withCluster?: boolean | undefined;
}

export interface Sides {
  readonly earlier: Side;
  readonly later: Side;
  /** The two have no history in common, as far as is known, so equal revisions prove nothing. */
  readonly isForeign: boolean;
  /** Both are the same state. */
  readonly isOne: boolean;
  /** Returns whether the later side shows all of a range to this user. Call it after a read of that side. */
  isVisible(span: KeySpan): boolean;
}

/** For `catch`: a backup has keys that the user may not read in the live cluster, and those are not compared. */
export const ignoringUnreadable =
  ({ isForeign }: Sides) =>
  (error: unknown): undefined => {
    if (!isForeign || !(error instanceof UnreadableError)) throw error;
  };

export class Comparison {
  readonly #shown: Shown;
  readonly #cluster: (signal: AbortSignal) => Promise<ClusterKeys>;
  readonly #open: (key: Uint8Array, value: Uint8Array) => Uint8Array;
  readonly #known = new Map<string, Fate>();

  /** @param open decrypts a Kubernetes value */
  constructor(
    shown: Shown,
    cluster: (signal: AbortSignal) => Promise<ClusterKeys>,
    open: (key: Uint8Array, value: Uint8Array) => Uint8Array,
  ) {
    this.#shown = shown;
    this.#cluster = cluster;
    this.#open = open;
  }

  /** Returns the decrypted value; empty for a missing key. */
  readonly opened = (stored: StoredKey | undefined): Uint8Array =>
    stored ? this.#open(stored.key, stored.value) : Buffer.of();

  async sides({ revision, withCluster = false }: Compared, signal: AbortSignal): Promise<Sides> {
    const keys = this.#shown.keys(signal);
    const isForeign = withCluster && this.#shown.source.about.kind !== "cluster";
    const live = isForeign ? await this.#cluster(signal) : undefined;
    return {
      earlier: { keys, revision },
      later: { keys: live ?? keys, revision: 0 },
      isForeign,
      isOne: !isForeign && revision === 0,
      isVisible: (span) => live?.readable?.some((each) => containsSpan(each, span)) ?? true,
    };
  }

  /** Both keys must have their values. One that has its earlier value again counts as unchanged. */
  fateOfValues(then: StoredKey | undefined, now: StoredKey | undefined): Fate {
    if (!then || !now) return then ? "deleted" : now && "added";
    return Buffer.compare(this.opened(then), this.opened(now)) === 0 ? undefined : "changed";
  }

  /** Takes keys without their values, and reads these only if the revisions do not decide. */
  async fate({ earlier, later, isForeign }: Sides, then: StoredKey | undefined, now: StoredKey | undefined) {
    if (!then || !now) return this.fateOfValues(then, now);
    if (!isForeign && then.modRevision === now.modRevision) return undefined;
    const id = `${isForeign} ${then.modRevision} ${now.modRevision} ${latin1(then.key)}`;
    if (this.#known.has(id)) return this.#known.get(id);
    const [a, b] = await Promise.all([earlier, later].map(({ keys, revision }) => readKey(keys, then.key, revision)));
    const fate = this.fateOfValues(a, b);
    if (this.#known.size >= KNOWN_MAX) this.#known.clear();
    if (b?.modRevision === now.modRevision) this.#known.set(id, fate);
    return fate;
  }
}
