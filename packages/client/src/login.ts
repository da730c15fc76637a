/** The client's token, and its renewal. */
import { statusOf } from "./errors.ts";
import type { CallOptions, ClientOptions } from "./options.ts";
import { retryPolicy } from "./wire/internal.ts";

/** A simple token ends with the raft index at which it was issued. */
const SIMPLE_TOKEN = /^[A-Za-z]+\.\d+$/;

export class Login {
  readonly #options: ClientOptions;
  readonly #authenticate: (name: string, password: string) => Promise<string | undefined>;
  #pending: Promise<void> | undefined;
  /** Stays in use until the next one has arrived: a call without a token would be refused, and log in once more. */
  token: string | undefined;
  /** Number of completed logins. */
  count = 0;
  /** Outages before the last login. */
  #outages = 0;
  readonly #channels: { readonly outages: number };

  constructor(
    options: ClientOptions,
    channels: { readonly outages: number },
    authenticate: (name: string, password: string) => Promise<string | undefined>,
  ) {
    this.#options = options;
    this.#channels = channels;
    this.#authenticate = authenticate;
  }

  /** As in etcd's client, a username without a password is ignored, and so is a password without a username. */
  get #isNeeded(): boolean {
    const { token, username, password } = this.#options;
    return token !== undefined || (Boolean(username) && Boolean(password));
  }

  /**
   * Whether the token must be replaced before it is used, because the cluster may have been restored meanwhile. etcd
   * does not refuse a simple token from the future: it holds the call until its raft index is that high again.
   */
  get isDoubted(): boolean {
    const isOld = this.#outages !== this.#channels.outages;
    return isOld && this.#options.token === undefined && SIMPLE_TOKEN.test(this.token ?? "");
  }

  /** Returns whether a call that failed with `error` may succeed after {@link renew}. */
  isStale(error: unknown, options?: CallOptions): boolean {
    const status = statusOf(error);
    if (!status || typeof this.#options.token === "string" || options?.token !== undefined) return false;
    return retryPolicy.isStaleLogin(status, this.#isNeeded);
  }

  /**
   * Fetches a token if the client needs one; concurrent callers share one request. `refused` is the {@link count} when
   * the refused call was sent: if a login has completed since, its token is tried first.
   */
  renew(refused = this.count): Promise<void> {
    if (!this.#isNeeded) return Promise.resolve();
    if (refused === this.count) this.#pending ??= this.#fetch().finally(() => (this.#pending = undefined));
    return this.#pending ?? Promise.resolve();
  }

  async #fetch(): Promise<void> {
    const { token, username = "", password = "" } = this.#options;
    this.token =
      typeof token === "function" ? await token() : (token ?? (await this.#authenticate(username, password)));
    this.count++;
    this.#outages = this.#channels.outages;
  }
}
