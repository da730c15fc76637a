// Notices that a command has waited long for its cluster, and has the cause printed. A command that gets its
// connections in time only starts and clears timers.
import type { Flags, Io } from "@etcd-ts/cli";
import type { Target, Trace } from "./make-context.ts";

const DEFAULT_TIMEOUT_MS = 5_000;
/** A command that fails at its timeout explains that failure, so a wait counts as long only a little later. */
const TERMINAL_FACTOR = 1.2;
/** Scripts often start before their cluster, so a log is told much later. */
const LOG_FACTOR = 6;

export class Waits {
  readonly #io: Io;
  readonly #flags: Flags;
  readonly #trace: Trace;
  /** The endpoints under examination. Many calls may wait for the same ones. */
  readonly #examined = new Set<string>();

  constructor(io: Io, flags: Flags, trace: Trace) {
    this.#io = io;
    this.#flags = flags;
    this.#trace = trace;
  }

  /** Begins a wait for any endpoint of the target. Returns the function that ends it. */
  begin(target: Target): () => void {
    let isOver = false;
    const timeoutMs = Math.max(this.#flags.milliseconds("command-timeout"), this.#flags.milliseconds("dial-timeout"));
    const longMs = (this.#io.err.isTerminal ? TERMINAL_FACTOR : LOG_FACTOR) * Math.min(timeoutMs, DEFAULT_TIMEOUT_MS);
    const timer = setTimeout(() => this.explain(target, () => isOver), longMs).unref();
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }

  /** Examines the endpoints beside the command, and says why if none is usable. */
  explain(target: Target, isOver?: () => boolean): void {
    const key = target.endpoints.join();
    if (this.#flags.string("errors") === "json" || this.#examined.has(key)) return;

    this.#examined.add(key);
    const wait = { target, color: this.#flags.string("color"), isOver };
    import("../failure/connection.ts")
      .then(({ explainWait }) => explainWait(this.#io, this.#trace, wait))
      // The command goes on without an explanation.
      .catch(() => {})
      .finally(() => this.#examined.delete(key));
  }
}
