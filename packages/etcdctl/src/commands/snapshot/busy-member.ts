// Decides how long a save waits for a member that answers no call.
import { ExitError, terminalText, writeLog } from "@etcd-ts/cli";
import type { TlsOptions } from "@etcd-ts/client";
import type { CommandContext } from "../../context.ts";
import { isTransient } from "../../errors.ts";
import { INTERRUPTED } from "../../exit.ts";
import type { Finding } from "../../failure/diagnose.ts";

/** A member that hangs must not hold up a nightly job for ever. */
const WAIT_MINUTES_MAX = 60;
/** Enough for a restart. A member that has started without a quorum looks the same, and stays so. */
const START_SECONDS_MAX = 20;

/** One command's wait for its members. */
export class Patience {
  readonly #context: CommandContext;
  #endMs: number | undefined;
  #startEndMs: number | undefined;
  #hasAnswered = false;
  /** Why the last endpoint that was examined cannot be used. */
  failure: Finding | undefined;

  constructor(context: CommandContext) {
    this.#context = context;
  }

  /** Call it after a timeout. Returns whether one of the endpoints is busy or starting, or has just stopped being so. */
  async shouldWait(endpoints: readonly string[], tls: TlsOptions | undefined): Promise<boolean> {
    const { flags, io } = this.#context;
    if (flags.changed("command-timeout")) return false;
    const findings = await (await import("../../failure/diagnose.ts")).diagnoseAll(endpoints, tls);
    const busy = findings.find((each) => each?.silence === "busy");
    const starting = findings.find((each) => each?.silence === "not serving");
    if (!busy && starting) return this.#waitForStart(starting);
    this.#startEndMs = undefined;
    if (!busy) {
      this.failure = findings.find((each) => each !== undefined);
      const isFirstAnswer = this.failure === undefined && !this.#hasAnswered;
      this.#hasAnswered ||= isFirstAnswer;
      return isFirstAnswer;
    }
    if (this.#endMs === undefined) {
      this.#endMs = io.now() + WAIT_MINUTES_MAX * 60_000;
      const text = `${busy.endpoint} is busy, as during a defragmentation; waiting up to ${WAIT_MINUTES_MAX} minutes, unless --command-timeout is set`;
      writeLog(io, "warn", "snapshot/v3_snapshot.go:73", text);
    }
    if (io.now() < this.#endMs) return true;
    throw new ExitError(INTERRUPTED, `${terminalText(busy.endpoint)} is still busy after ${WAIT_MINUTES_MAX} minutes`);
  }

  #waitForStart({ endpoint, problem }: Finding): true {
    const { io } = this.#context;
    if (this.#startEndMs === undefined) {
      this.#startEndMs = io.now() + START_SECONDS_MAX * 1000;
      writeLog(
        io,
        "warn",
        "snapshot/v3_snapshot.go:73",
        `${endpoint}: ${problem}; waiting ${START_SECONDS_MAX} seconds`,
      );
    }
    if (io.now() < this.#startEndMs) return true;
    throw new ExitError(
      INTERRUPTED,
      `no snapshot was saved: ${terminalText(endpoint)}: ${problem}. ` +
        "To save it without a quorum, stop it, and run `etcdutl snapshot save rescue.db --data-dir DIR` on its machine",
    );
  }

  /** Repeats a step, such as the login, for as long as it times out on a busy member. */
  async retry<T>(endpoints: readonly string[], step: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await step();
      } catch (error) {
        if (!isTransient(error)) throw error;
        await using probe = await this.#context.connect({ endpoints, isProbe: true, isAnonymous: true });
        if (!(await this.shouldWait(endpoints, probe.tls))) throw error;
      }
    }
  }
}
