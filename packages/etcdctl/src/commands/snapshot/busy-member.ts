// Decides how long a save waits for a member that answers no call.
import { ExitError, terminalText, writeLog } from "@etcd-ts/cli";
import type { TlsOptions } from "@etcd-ts/client";
import { confirmRead } from "../../members/members.ts";
import type { CommandContext } from "../../context.ts";
import { isRefused, isTransient } from "../../errors.ts";
import { INTERRUPTED } from "../../exit.ts";
import type { Finding } from "../../failure/diagnose.ts";

/** A member that hangs must not hold up a job for ever. Among several, one should serve, because they take turns. */
const WAIT_MINUTES_MAX = { one: 60, several: 2 };
/** A member that has started without a quorum looks like one that starts slowly, so only the operator can tell. */
const RESCUE_ADVICE =
  "To save it without a quorum, stop it, and run `etcdutl snapshot save rescue.db --data-dir DIR` on its machine";

/** One command's wait for its members. */
export class Patience {
  readonly #context: CommandContext;
  readonly #minutesMax: number;
  #endMs: number | undefined;
  #hasAnswered = false;
  /** Why the last endpoint that was examined cannot be used. */
  failure: Finding | undefined;

  constructor(context: CommandContext, members: keyof typeof WAIT_MINUTES_MAX = "one") {
    this.#minutesMax = WAIT_MINUTES_MAX[members];
    this.#context = context;
  }

  /** Call it after a timeout. Returns whether one of the endpoints is busy or starting, or has just stopped being so. */
  async shouldWait(endpoints: readonly string[], tls: TlsOptions | undefined): Promise<boolean> {
    const { flags, io } = this.#context;
    if (flags.changed("command-timeout")) return false;
    const findings = await (await import("../../failure/diagnose.ts")).diagnoseAll(endpoints, tls);
    const silent =
      findings.find((each) => each?.silence === "busy") ?? findings.find((each) => each?.silence === "not serving");
    // An endpoint that serves but gave no snapshot may be of another cluster. A job's own check then passes, so fail soon.
    const answering = endpoints.filter((_, i) => findings[i] === undefined);
    const isOneServing = answering.length > 0 && (!silent || (await this.#canRead(answering)));
    if (!silent || isOneServing) {
      this.failure = findings.find((each) => each !== undefined);
      const isFirstAnswer = isOneServing && !this.#hasAnswered;
      this.#hasAnswered ||= isFirstAnswer;
      return isFirstAnswer;
    }
    const state = terminalText(`${silent.endpoint}: ${silent.problem}`);
    const advice = silent.silence === "busy" ? "" : `. ${RESCUE_ADVICE}`;
    if (this.#endMs === undefined) {
      this.#endMs = io.now() + this.#minutesMax * 60_000;
      const text = `${state}; waiting up to ${this.#minutesMax} minutes, unless --command-timeout is set${advice}`;
      writeLog(io, "warn", "snapshot/v3_snapshot.go:73", text);
    }
    if (io.now() < this.#endMs) return true;
    throw new ExitError(INTERRUPTED, `no snapshot was saved in ${this.#minutesMax} minutes: ${state}${advice}`);
  }

  /** A learner names a leader too, but serves no linearizable read. The refusal of a user comes after that read. */
  async #canRead(endpoints: readonly string[]): Promise<boolean> {
    await using probe = await this.#context.connect({ endpoints, isProbe: true, isAnonymous: true });
    return await confirmRead(probe.client, { timeoutMs: probe.timeoutMs }).then(
      () => true,
      (error: unknown) => isRefused(error),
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
