// Watches the waits for one host. A hung disk or login script leaves SSH alive, so no timeout of ssh ends them.
import { sentence } from "@etcd-ts/cli";
import { type ExecuteOptions, unlessAborted } from "./execute.ts";
import type { Launcher, ResidentTools } from "./network.ts";
import { HostError } from "./steps.ts";

/** A longer wait is announced. A call to a member that does not answer times out sooner. */
const NOTICE_SECONDS = 10;

export interface WatchdogOptions {
  /** Gives the host up after this time without progress. Only for calls that change no data. */
  readonly stallSeconds?: number | undefined;
  /** Returns whether the operator is being asked something, which is no delay of the host. */
  isPaused(): boolean;
  /** Is called each second of a long wait, and returns what it has announced, which it gets again the next time. */
  announce(earlier: string | undefined): string;
}

export class Watchdog {
  readonly #address: string;
  readonly #options: WatchdogOptions;
  readonly #stall = new AbortController();
  #waits = 0;
  #timer: NodeJS.Timeout | undefined;
  /** It counts ticks, so that a pause of this process does not pass for a stall of the host. */
  #idleSeconds = 0;

  constructor(address: string, options: WatchdogOptions) {
    this.#address = address;
    this.#options = options;
  }

  /** Aborted with a HostError when the host is given up. All waits for it fail from then on. */
  get stall(): AbortSignal {
    return this.#stall.signal;
  }

  async during<T>(step: () => Promise<T>): Promise<T> {
    this.stall.throwIfAborted();
    if (this.#waits++ === 0) this.#startTimer();
    try {
      return await unlessAborted(step(), this.stall);
    } finally {
      this.#noteProgress();
      if (--this.#waits === 0) clearInterval(this.#timer);
    }
  }

  /** Watches all calls but those whose caller follows their output, because they may last for the whole run. */
  around(launch: Launcher): Launcher {
    const watched: Launcher = (words, options = {}) =>
      options.onOutput ? launch(words, options) : this.during(() => launch(words, this.#limited(options)));
    const { resident } = launch;
    if (!resident) return watched;

    this.stall.addEventListener("abort", () => resident.abandon());
    const tools: ResidentTools = {
      start: (words) => this.during(() => resident.start(words)),
      stop: () => resident.stop(),
      abandon: () => resident.abandon(),
    };
    return Object.assign(watched, { resident: tools });
  }

  #limited(options: ExecuteOptions): ExecuteOptions {
    if (this.#options.stallSeconds === undefined) return options;
    const signal = options.signal ? AbortSignal.any([options.signal, this.stall]) : this.stall;
    return { ...options, signal, onProgress: () => this.#noteProgress() };
  }

  #noteProgress(): void {
    this.#idleSeconds = 0;
  }

  #startTimer(): void {
    const { stallSeconds = Number.POSITIVE_INFINITY, isPaused, announce } = this.#options;
    let waitedSeconds = 0;
    let announced: string | undefined;
    this.#timer = setInterval(() => {
      if (isPaused()) return;
      if (++this.#idleSeconds >= stallSeconds) {
        const advice = sentence(
          "A disk or a login script may hang there. `dmesg` on that host shows errors of its disks.",
        );
        this.#stall.abort(new HostError(`${this.#address} has made no progress for ${stallSeconds} s`, advice));
      } else if (++waitedSeconds >= NOTICE_SECONDS) announced = announce(announced);
    }, 1000).unref();
  }
}
