/**
 * Simple tokens: 16 random letters, a dot, and the index of the log entry before the one that created the token. That
 * is the applied index that etcd sees at this point; members of both implementations must agree on it. Every member
 * adds a token when it applies that entry, and keeps it in memory only. A member that has not applied the entry yet
 * waits for it before it validates the token. A token expires when it has not been used for its time to live.
 */
import type { Clock, Timer } from "../lib/clock.ts";
import type { Random } from "../lib/random.ts";
import { TOKEN_PREFIX_LETTERS, TOKEN_SWEEP_MS, TOKEN_TTL_DEFAULT_SECONDS, TOKENS_PER_USER_MAX } from "./limits.ts";
import type { TokenOptions, TokenProvider } from "./tokens.ts";
import type { Caller } from "./types.ts";

const LETTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const FORM = /^[a-zA-Z]+\.([0-9]{1,15})$/;

/** Returns undefined if the index is already applied; otherwise resolves with whether it was reached. */
export type WaitForIndex = (index: number, signal: AbortSignal | undefined) => Promise<boolean> | undefined;

interface Known {
  readonly username: string;
  /** On the monotonic clock. */
  validUntilMs: number;
}

export class SimpleTokens implements TokenProvider {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #ttlMs: number;
  readonly #waitForIndex: WaitForIndex;
  /** Invariant: empty while auth is disabled. */
  readonly #known = new Map<string, Known>();
  /** The same tokens by user, oldest first. */
  readonly #byUser = new Map<string, Set<string>>();
  #isEnabled = false;
  /** Runs while there are tokens. */
  #sweep: Timer | undefined;

  constructor({ clock, random, tokenTtlSeconds, waitForIndex }: Omit<TokenOptions, "tokenSpec" | "logger">) {
    this.#clock = clock;
    this.#random = random;
    this.#ttlMs = (tokenTtlSeconds > 0 ? tokenTtlSeconds : TOKEN_TTL_DEFAULT_SECONDS) * 1000;
    this.#waitForIndex = waitForIndex;
  }

  get size(): number {
    return this.#known.size;
  }

  newPrefix(): string {
    let prefix = "";
    for (let i = 0; i < TOKEN_PREFIX_LETTERS; i++) prefix += LETTERS[this.#random.below(LETTERS.length)];
    return prefix;
  }

  assign({ username, prefix, index }: { username: string; prefix: string; index: number }): string {
    const token = `${prefix}.${index - 1}`;
    if (!this.#isEnabled) return token;
    const own = this.#byUser.get(username) ?? new Set();
    this.#byUser.set(username, own);
    if (own.size >= TOKENS_PER_USER_MAX) {
      const [oldest] = own;
      if (oldest !== undefined) this.#forgetToken(oldest);
    }
    own.add(token);
    this.#known.set(token, { username, validUntilMs: this.#clock.monotonicMs() + this.#ttlMs });
    if (!this.#sweep) this.#startSweep();
    return token;
  }

  issue(_caller: Caller, assigned: string): string {
    return assigned;
  }

  callerOf(
    token: string,
    authRevision: number,
    signal: AbortSignal | undefined,
  ): Caller | undefined | Promise<Caller | undefined> {
    const known = this.#use(token);
    if (known) return { username: known.username, authRevision };
    const index = Number(FORM.exec(token)?.[1] ?? Number.NaN);
    if (Number.isNaN(index)) return undefined;
    const waiting = this.#waitForIndex(index + 1, signal);
    if (!waiting) return undefined;
    return waiting.then((isApplied) => {
      const found = isApplied ? this.#use(token) : undefined;
      return found && { username: found.username, authRevision };
    });
  }

  #forgetToken(token: string): void {
    const username = this.#known.get(token)?.username;
    if (username === undefined) return;
    this.#known.delete(token);
    const own = this.#byUser.get(username);
    own?.delete(token);
    if (own?.size === 0) this.#byUser.delete(username);
  }

  #use(token: string): Known | undefined {
    const known = this.#known.get(token);
    if (!known) return undefined;
    const now = this.#clock.monotonicMs();
    if (now > known.validUntilMs) {
      this.#forgetToken(token);
      return undefined;
    }
    known.validUntilMs = now + this.#ttlMs;
    return known;
  }

  #startSweep(): void {
    const sweep = () => {
      this.#sweep = undefined;
      const now = this.#clock.monotonicMs();
      for (const [token, { validUntilMs }] of this.#known) if (now > validUntilMs) this.#forgetToken(token);
      if (this.#known.size > 0) this.#startSweep();
    };
    this.#sweep = this.#clock.after(TOKEN_SWEEP_MS, sweep, { unref: true });
  }

  enable(): void {
    this.#isEnabled = true;
  }

  disable(): void {
    this.#isEnabled = false;
    this.#known.clear();
    this.#byUser.clear();
  }

  forget(username: string): void {
    for (const token of this.#byUser.get(username) ?? []) this.#known.delete(token);
    this.#byUser.delete(username);
  }

  stop(): void {
    this.#sweep?.cancel();
    this.disable();
  }
}
