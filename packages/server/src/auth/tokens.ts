/**
 * Tokens, which clients present instead of a password. `--auth-token` selects one of two kinds: simple tokens, which
 * every member keeps in memory, and JWTs, which every member can verify by itself.
 */
import { createHash } from "node:crypto";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { WaitForIndex } from "./simple-tokens.ts";
import type { Caller } from "./types.ts";

/** The part of a token provider that apply calls. It is synchronous and behaves the same on every member. */
export interface TokenStore {
  /**
   * Handles an applied Authenticate. Returns the token, or an empty string if {@link TokenProvider.issue} creates it.
   */
  assign(grant: { readonly username: string; readonly prefix: string; readonly index: number }): string;
  /** Called when auth is enabled. */
  enable(): void;
  /** Invalidates all simple tokens. Called when auth is disabled, or when a snapshot changes the auth revision. */
  disable(): void;
  /** Invalidates a user's simple tokens after the user was deleted or its password changed. */
  invalidateUser(username: string): void;
}

export interface TokenProvider extends TokenStore {
  /**
   * Returns the user that the token identifies, or undefined if it is invalid. `authRevision` is the store's current
   * revision.
   */
  callerOf(
    token: string,
    authRevision: number,
    signal: AbortSignal | undefined,
  ): Caller | undefined | Promise<Caller | undefined>;
  /** Returns the random part of a new token, which is proposed with Authenticate. */
  newPrefix(): string;
  /** Returns the caller's token after Authenticate was applied and {@link assign} returned `assigned`. */
  issue(caller: Caller, assigned: string): string | Promise<string>;
  stop(): void;
}

export interface TokenOptions {
  /** `--auth-token`. */
  readonly tokenSpec: string;
  /** `--auth-token-ttl`, for simple tokens. */
  readonly tokenTtlSeconds: number;
  readonly waitForIndex: WaitForIndex;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

export const INVALID_OPTIONS = "auth: invalid auth options";

/** Returns a short hash that identifies a token in the server's log without revealing it. */
export function fingerprint(token: string): string {
  return createHash("sha256").update(token).digest("hex").substring(0, 12);
}
