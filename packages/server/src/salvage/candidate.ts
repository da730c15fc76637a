/** A starting point for rebuilding the state, and what its tables say about it. */
import type { DatabaseRemains, Tree } from "../storage/internal.ts";

export { appliedOf, compactRevisionOf, finishedCompactionOf } from "../storage/internal.ts";

export interface Candidate {
  readonly database: DatabaseRemains | undefined;
  /** Undefined if no root is left. */
  readonly tree: Tree | undefined;
  /** The state is empty before the first entry, and the leaves of the database only confirm the result. */
  readonly isLogAlone?: boolean;
}
