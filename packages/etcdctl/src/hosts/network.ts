// All that the cluster commands do outside their own process: they run programs, here and on hosts, and let time pass.
// ssh.ts implements it, and testing/hosts has a cluster in memory.
import type { Writable } from "node:stream";
import { type ExecuteOptions, type Input, type Result, unlessAborted } from "./execute.ts";
import { errorsOf, HostError } from "./steps.ts";

/** The first words of each tool's commands. */
export type ToolWords = Readonly<Record<"etcdctl" | "etcdutl", readonly string[]>>;

/** The process of the tools that runs a host's programs, from its start to its stop. */
export interface ResidentTools {
  /** Returns undefined if both tools run and are of this release, and otherwise why not. */
  start(tools: ToolWords): Promise<Result | undefined>;
  stop(): void;
  /** Also ends their session, without waiting for its calls. */
  abandon(): void;
}

export interface Launcher {
  (words: readonly string[], options?: ExecuteOptions): Promise<Result>;
  readonly resident?: ResidentTools;
}

export interface LoginOptions {
  /** Fails where it would have to ask for a password or about a host key, and waits less long for a connection. */
  readonly isQuiet?: boolean;
  /** Ends the login, as Ctrl-C does. */
  readonly signal?: AbortSignal;
}

export interface Network extends AsyncDisposable {
  /** Runs programs on this machine. */
  readonly here: Launcher;
  /** A login may be asking the operator something. */
  readonly isAsking?: boolean;
  /**
   * Returns what runs programs there as root, and throws a HostError if the connection is lost. Logins may run at once,
   * and ask their questions in turn.
   * @throws LoginError
   */
  logIn(address: string, options?: LoginOptions): Promise<Launcher>;
  logOut(address: string): Promise<void>;
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
}

export class LoginError extends HostError {}

/** No SSH server has answered, so the host may be lost. */
export class UnreachableHostError extends LoginError {}

/** Returns the words that run a shell program. Names and paths go in as `$1` and so on, and so stay text. */
export const shell = (program: string, ...args: readonly string[]): string[] => ["sh", "-c", program, "sh", ...args];

/** Runs the words after it with a variable that no process list may show. The first line of the input is its assignment. */
export const WITH_VARIABLE: readonly string[] = shell('IFS= read -r line && export "$line" && exec "$@"');

/** Returns undefined unless the words begin with the prefix. */
export const afterPrefix = (prefix: readonly string[], words: readonly string[]): string[] | undefined =>
  prefix.every((word, i) => word === words[i]) ? words.slice(prefix.length) : undefined;

export class Host {
  readonly address: string;
  readonly #launch: Launcher;
  readonly #signal: AbortSignal | undefined;

  constructor(address: string, launch: Launcher, signal?: AbortSignal) {
    this.address = address;
    this.#launch = launch;
    this.#signal = signal;
  }

  /** Returns undefined if these tools now answer the calls to this host, and otherwise why not. */
  async startTools(tools: ToolWords): Promise<Result | undefined> {
    return unlessAborted(Promise.resolve(this.#launch.resident?.start(tools)), this.#signal);
  }

  stopTools(): void {
    this.#launch.resident?.stop();
  }

  /** The same host, for steps that Ctrl-C must not cut off or prevent. */
  get uninterrupted(): Host {
    return new Host(this.address, this.#launch);
  }

  /** @throws HostError if the connection is lost, which must not pass for the answer "no" to a question */
  run(words: readonly string[], input: Input = [], onOutput?: (stdout: string) => void): Promise<Result> {
    return this.#launch(words, { input, onOutput, signal: this.#signal });
  }

  /** Ends `output`. The caller checks that all has arrived. */
  readFile(file: string, output: Writable): Promise<Result> {
    return this.#launch(["cat", "--", file], { output, signal: this.#signal });
  }

  async succeeds(words: readonly string[]): Promise<boolean> {
    return (await this.run(words)).code === 0;
  }

  /** @throws HostError with `failure` and the program's own error */
  async must(words: readonly string[], failure: string, input?: Input): Promise<Result> {
    const result = await this.run(words, input);
    if (result.code === 0) return result;
    throw new HostError(`${failure} on ${this.address}`, errorsOf(result));
  }
}
