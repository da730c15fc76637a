/**
 * A write that takes several slices, such as the deletion of a million keys. Between its slices the member sends
 * heartbeats and serves connections, so it must hide the partial changes:
 *
 * - from the disk: the backend's batch is held, so after a crash the entry is applied again from its start;
 * - from reads: they wait for {@link StoreState.longWrite}, except for reads of a single unchanged key;
 * - from watchers: they get the whole revision after the last slice.
 */
import { COMMIT_FIRST_CHANGES_MIN } from "./limits.ts";
import type { StoreState } from "./state.ts";
import type { WatchHub } from "./watch/hub.ts";
import type { WriteTxn } from "./write-txn.ts";

export class LongWrite {
  /** The last slice has run. */
  isWritten = false;
  readonly #state: StoreState;
  readonly #watch: WatchHub;
  readonly #txn: WriteTxn;
  readonly #releaseBatch: () => void;
  readonly #ended = Promise.withResolvers<void>();

  /** Must be created within the backend's write of the first slice. */
  constructor(state: StoreState, watch: WatchHub, txn: WriteTxn) {
    this.#state = state;
    this.#watch = watch;
    this.#txn = txn;
    this.#releaseBatch = state.backend.holdBatch();
    state.longWrite = this.#ended.promise;
    watch.beginLongWrite();
  }

  /** Must be called after the backend's write of each slice. */
  afterSlice(): void {
    const { changes, log, revision } = this.#txn;
    if (log) this.#watch.prepareLongWrite(revision, log);
    if (!this.isWritten) return;
    this.#watch.endLongWrite();
    this.#releaseBatch();
    const end = (): void => this.releaseReads();
    // The backend reports a failed commit itself.
    if (changes >= COMMIT_FIRST_CHANGES_MIN) this.#state.backend.flush().then(end, end);
    else end();
  }

  /** Lets the waiting reads continue. Before the last slice, only if all reads fail. */
  releaseReads(): void {
    if (this.#state.longWrite === this.#ended.promise) this.#state.longWrite = undefined;
    this.#ended.resolve();
  }
}
