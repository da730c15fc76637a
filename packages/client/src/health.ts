/**
 * Finds members that are connected but of no use: learners, and members that are frozen, cut off or without a leader.
 * New calls avoid such a member until it passes a probe. Its open calls are ended only while another member passes, so
 * a cluster that is slow or leaderless as a whole loses none.
 *
 * ```
 *   well --refuses a call, or fails a probe--> leaderless, learner --+
 *        --sends no byte after a probe-------> silent ---------------+--passes a probe--> well
 *        --lets a call time out--------------> doubted --------------+
 * ```
 */
import { RpcError } from "./errors.ts";
import {
  GIVE_UP_TICKS,
  LEAVE_TICKS,
  PROBE_INTERVAL_MS,
  ROUTINE_PROBE_TICKS,
  SILENT_TICKS,
  TICK_MS,
  UNANSWERED_TICKS,
} from "./limits.ts";
import { outcomeOf, retryPolicy } from "./wire/internal.ts";
import { Code } from "./wire/index.ts";

/** From the best to the worst choice for a call. */
const STATES = ["well", "doubted", "leaderless", "learner", "silent"] as const;
type State = (typeof STATES)[number];

export interface Status {
  readonly code: number;
  readonly details: string;
}

/** The connection to a member. */
export interface Link {
  readonly endpoint: string;
  /** Changes whenever the member sends anything, so that a long download does not count as silence. */
  bytesRead(): number;
  /** Sends the probe of the retry policy; never rejects. */
  probe(): Promise<Status>;
}

/** A call or stream that another member could serve. */
export interface OpenCall {
  readonly isRepeatable: boolean;
  abandon(error: RpcError): void;
}

export class MemberHealth {
  readonly #link: Link;
  readonly calls = new Set<OpenCall>();
  #state: State = "well";
  #bytesRead = 0;
  #quietTicks = 0;
  /** Whether a request was sent since the member's last byte. */
  #isAnswerDue = false;
  #ticksSinceProbe = 0;
  #isProbing = false;
  #probedMs = Number.NEGATIVE_INFINITY;
  #passedMs = Number.NEGATIVE_INFINITY;
  #failedMs = 0;
  /** Ticks for which this member was of no use while another one was. */
  #uselessTicks = 0;

  constructor(link: Link) {
    this.#link = link;
  }

  /** 0 for a member that is well; higher for a worse one. */
  get rank(): number {
    return STATES.indexOf(this.#state);
  }

  get isProbing(): boolean {
    return this.#isProbing;
  }

  noteRequest(): void {
    if (this.#isAnswerDue) return;
    this.#isAnswerDue = true;
    this.#bytesRead = this.#link.bytesRead();
    if (!this.#isProbing) this.#quietTicks = 0;
  }

  noteFailure(status: Status): void {
    const refusal = retryPolicy.refusalOf(status);
    // A refusal says as much as a probe.
    if (refusal && this.#state === "well") this.#probedMs = performance.now();
    if (refusal) this.#fail(refusal);
    else if (this.#state === "well" && !retryPolicy.passesProbe(status)) this.#fail("doubted");
  }

  #fail(state: State): void {
    if (this.#state === "well") this.#failedMs = performance.now();
    this.#state = state;
  }

  /** Sends a probe, unless one is under way or was sent a moment ago. */
  probe(): void {
    if (this.#isProbing || performance.now() - this.#probedMs < PROBE_INTERVAL_MS) return;
    this.#isProbing = true;
    this.#probedMs = performance.now();
    this.#ticksSinceProbe = 0;
    if (this.#state !== "silent") this.#quietTicks = 0;
    void this.#link.probe().then((status) => {
      this.#isProbing = false;
      // A proxy that retires a connection says nothing about the member.
      if (outcomeOf(status) === "refused") return;
      if (retryPolicy.passesProbe(status)) {
        this.#state = "well";
        this.#passedMs = performance.now();
        this.#uselessTicks = 0;
      } else if (status.code !== Code.DeadlineExceeded) this.#fail(retryPolicy.refusalOf(status) ?? "leaderless");
    });
  }

  tick(all: readonly MemberHealth[]): void {
    const bytesRead = this.#link.bytesRead();
    if (bytesRead === this.#bytesRead) this.#quietTicks++;
    else {
      this.#bytesRead = bytesRead;
      this.#quietTicks = 0;
      this.#isAnswerDue = false;
    }
    if (this.#isProbing && this.#quietTicks >= SILENT_TICKS) this.#fail("silent");
    if (this.calls.size === 0) {
      this.#uselessTicks = 0;
      return;
    }
    const isOverdue = this.#isAnswerDue && this.#quietTicks >= UNANSWERED_TICKS;
    if (++this.#ticksSinceProbe >= ROUTINE_PROBE_TICKS || isOverdue || this.#state !== "well") this.probe();
    if (this.#state !== "well" && this.#state !== "doubted") this.#compareWith(all);
  }

  #compareWith(all: readonly MemberHealth[]): void {
    for (const other of all) other.probe();
    const sinceMs = Math.max(this.#failedMs, performance.now() - 2 * PROBE_INTERVAL_MS);
    if (!all.some((other) => other.#state === "well" && other.#passedMs >= sinceMs)) return;
    if (this.#state === "silent" && this.#quietTicks === 0) return;
    this.#uselessTicks++;
    const problem = this.#state === "silent" ? "does not answer" : "cannot reach a quorum";
    for (const call of this.calls) {
      if (this.#uselessTicks < (call.isRepeatable ? LEAVE_TICKS : GIVE_UP_TICKS)) continue;
      this.calls.delete(call);
      const outcome = call.isRepeatable ? "" : "; the call may or may not have been executed";
      call.abandon(new RpcError(Code.Unavailable, `the member at ${this.#link.endpoint} ${problem}${outcome}`));
    }
  }
}

/** Lets time pass for the members. Its timer runs only while there are several, and calls or probes are open. */
export class HealthMonitor {
  readonly #members: () => readonly MemberHealth[];
  #timer: NodeJS.Timeout | undefined;

  constructor(members: () => readonly MemberHealth[]) {
    this.#members = members;
  }

  start(): void {
    this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref();
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #tick(): void {
    const all = this.#members();
    if (all.length < 2 || all.every(({ calls, isProbing }) => calls.size === 0 && !isProbing)) this.stop();
    else for (const member of all) member.tick(all);
  }
}
