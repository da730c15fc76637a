/**
 * Keeps a member that catches up about as small as the others. It applies in seconds what they applied in hours, with
 * compactions and defragmentations in between. So its apply waits for its compactions, it defragments at the end if
 * that is worthwhile, and only then is its size a reason for an alarm, which would stop the whole cluster.
 */
import type { Environment } from "../environment.ts";
import { CATCH_UP_BYTES_MIN, CATCH_UP_GROWTH, PUBLISH_RETRY_MS } from "../limits.ts";
import type { StateMachine } from "./state-machine.ts";

export interface CatchUpDeps {
  readonly env: Pick<Environment, "clock" | "config" | "logger">;
  readonly state: Pick<StateMachine, "backend" | "quota" | "store">;
  readonly stop: AbortSignal;
  /** Resolves when everything that the cluster had committed at the call is applied; may reject. */
  untilCurrent(): Promise<void>;
  defragment(): Promise<void>;
  /** Leaves a defragmentation to the automatic one, with its window, turn and pause. */
  requestTurn(): void;
}

export class CatchUp {
  readonly #deps: CatchUpDeps;
  #running: Promise<void> | undefined;
  #hasCompacted = false;
  /** Size of the entries that were applied since the running compactions began. */
  #bytesAhead = 0;

  constructor(deps: CatchUpDeps) {
    this.#deps = deps;
  }

  /** Resolves when the member has caught up; undefined if it is not behind. Never rejects. */
  get running(): Promise<void> | undefined {
    return this.#running;
  }

  /** Notes that the member may be behind, until `current` resolves. */
  begin(current?: Promise<void>): Promise<void> {
    this.#running ??= this.#run(current).finally(() => {
      this.#running = undefined;
      this.#hasCompacted = false;
      this.#bytesAhead = 0;
    });
    return this.#running;
  }

  /** Must be called before each request is applied. */
  applying(bytes: number, isCompaction: boolean): void {
    const { isCompacting } = this.#deps.state.store;
    if (isCompaction && isCompacting) void this.begin();
    if (!this.#running) return;
    this.#hasCompacted ||= isCompaction;
    this.#bytesAhead = isCompacting ? this.#bytesAhead + bytes : 0;
  }

  /** Whether apply must wait for the store's compactions. */
  get mustWait(): boolean {
    const { backend, store } = this.#deps.state;
    if (this.#bytesAhead <= CATCH_UP_BYTES_MIN) return false;
    return store.isCompacting && this.#bytesAhead > backend.sizeBytes() * CATCH_UP_GROWTH;
  }

  async #run(current: Promise<void> | undefined): Promise<void> {
    const { env, state, stop, untilCurrent } = this.#deps;
    const { backend, quota, store } = state;
    this.#hasCompacted = store.isCompacting;
    const bytesBefore = backend.sizeBytes();
    try {
      for (let waiting = current ?? untilCurrent(); !(await succeeds(waiting)); waiting = untilCurrent())
        await env.clock.sleep(PUBLISH_RETRY_MS, stop);
      const slackBytes = (): number => Math.max(CATCH_UP_BYTES_MIN, backend.sizeBytes() * CATCH_UP_GROWTH);
      const isOverQuota = (): boolean => !quota.allows(1);
      if (!this.#hasCompacted) return;
      await backend.flush();
      if (backend.sizeBytes() - bytesBefore <= slackBytes() && !isOverQuota()) return;
      await store.finishCompactions();
      stop.throwIfAborted();
      const unusedBytes = backend.sizeBytes() - backend.sizeInUseBytes();
      if (unusedBytes <= (isOverQuota() ? 0 : 2 * slackBytes())) return;
      // Near the quota, the alarm could come before the turn.
      if (env.config.autoDefragWhen !== "" && quota.allows(slackBytes())) this.#deps.requestTurn();
      else await this.#deps.defragment();
    } catch (error) {
      if (!stop.aborted) env.logger.warn("failed to defragment after catching up", { error });
    }
  }
}

const succeeds = (work: Promise<void>): Promise<boolean> =>
  work.then(
    () => true,
    () => false,
  );
