/**
 * Simple tokens: 16 random letters, a dot, and the index of the Authenticate log entry minus 1. Go's etcd uses that
 * number (its applied index while applying the entry), and all members must build the same token. Every member adds the
 * token when it applies the entry, and keeps it in memory only. A member that is behind waits for the entry before
 * validating the token. A token expires when it has not been used for its time to live.
 */
import type { Clock, Timer } from "../lib/clock.ts";
import type { Random } from "../lib/random.ts";
import { TOKEN_PREFIX_LETTERS, TOKEN_SWEEP_MS, TOKEN_TTL_DEFAULT_SECONDS, TOKENS_PER_USER_MAX } from "./limits.ts";
import type { TokenOptions, TokenProvider } from "./tokens.ts";
import type { Caller } from "./types.ts";

const LETTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const TOKEN_PATTERN = /^[a-zA-Z]+\.([0-9]{1,15})$/;

/** Returns undefined if the index is already applied; otherwise resolves with whether it was reached. */
export type WaitForIndex = (index: number, signal: AbortSignal | undefined) => Promise<boolean> | undefined;

interface TokenEntry {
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
  readonly #entries = new Map<string, TokenEntry>();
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
    return this.#entries.size;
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
      if (oldest !== undefined) this.#delete(oldest);
    }
    own.add(token);
    this.#entries.set(token, { username, validUntilMs: this.#clock.monotonicMs() + this.#ttlMs });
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
    const entry = this.#use(token);
    if (entry) return { username: entry.username, authRevision };
    const index = TOKEN_PATTERN.exec(token)?.[1];
    if (index === undefined) return undefined;
    return this.#waitForIndex(Number(index) + 1, signal)?.then((isApplied) => {
      const found = isApplied ? this.#use(token) : undefined;
      return found && { username: found.username, authRevision };
    });
  }

  #delete(token: string): void {
    const username = this.#entries.get(token)?.username;
    if (username === undefined) return;
    this.#entries.delete(token);
    const own = this.#byUser.get(username);
    own?.delete(token);
    if (own?.size === 0) this.#byUser.delete(username);
  }

  #use(token: string): TokenEntry | undefined {
    const entry = this.#entries.get(token);
    if (!entry) return undefined;
    const now = this.#clock.monotonicMs();
    if (now > entry.validUntilMs) {
      this.#delete(token);
      return undefined;
    }
    entry.validUntilMs = now + this.#ttlMs;
    return entry;
  }

  #startSweep(): void {
    const sweep = () => {
      this.#sweep = undefined;
      const now = this.#clock.monotonicMs();
      for (const [token, { validUntilMs }] of this.#entries) if (now > validUntilMs) this.#delete(token);
      if (this.#entries.size > 0) this.#startSweep();
    };
    this.#sweep = this.#clock.after(TOKEN_SWEEP_MS, sweep, { unref: true });
  }

  enable(): void {
    this.#isEnabled = true;
  }

  disable(): void {
    this.#isEnabled = false;
    this.#entries.clear();
    this.#byUser.clear();
  }

  invalidateUser(username: string): void {
    for (const token of this.#byUser.get(username) ?? []) this.#entries.delete(token);
    this.#byUser.delete(username);
  }

  stop(): void {
    this.#sweep?.cancel();
    this.disable();
  }
}
