// Consecutive revisions of a database that an index can answer requests for.
import type { StoredLease } from "@etcd-ts/server/storage";
import {
  containsSpan,
  isBeforeEnd,
  type KeyRequest,
  type KeyResponse,
  type KeySpan,
  readSorted,
  type SortedKeys,
} from "@etcd-ts/sources";
import type { RowIndex } from "./row-index.ts";

/** Number of revisions whose keys are kept as a list. */
const LISTS_MAX = 4;

export class View {
  readonly index: RowIndex;
  readonly first: number;
  readonly last: number;
  readonly #ttls: ReadonlyMap<bigint, number>;
  readonly #lists = new Map<number, SortedKeys>();

  constructor(
    index: RowIndex,
    revisions: { readonly first: number; readonly last: number },
    leases: readonly StoredLease[],
  ) {
    this.index = index;
    this.first = revisions.first;
    this.last = revisions.last;
    this.#ttls = new Map(leases.map(({ id, ttl }) => [id, ttl]));
  }

  read(request: KeyRequest, revision: number): KeyResponse {
    const keys = this.#lists.get(revision) ?? this.index.keysAt(revision);
    this.#lists.delete(revision);
    if (this.#lists.set(revision, keys).size > LISTS_MAX) this.#lists.delete([...this.#lists.keys()][0]!);
    return readSorted(keys, request, revision);
  }

  grantedTtls(leases: readonly bigint[]): number[] {
    return leases.map((id) => this.#ttls.get(id) ?? 0);
  }
}

/** Keys outside the scope would look deleted, and a revert would then delete them. */
export function requireInScope({ key, rangeEnd }: KeySpan, scope: KeySpan): void {
  if (containsSpan(scope, { key, rangeEnd }) || !isBeforeEnd(key, rangeEnd)) return;
  throw new Error("a request reaches beyond the keys for which its source was opened");
}
