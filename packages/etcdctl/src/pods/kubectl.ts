// Runs the user's own `kubectl`, and keeps to one context and one namespace.
import { commandLine, type Report, sentence } from "@etcd-ts/cli";
import { answerOf, type ExecuteOptions, type Result } from "../hosts/execute.ts";
import type { Session } from "../hosts/session.ts";
import { errorsOf, HostError } from "../hosts/steps.ts";
import type { Pod } from "./objects.ts";

export const SEE_SINGLE_STEPS = sentence(
  'Take the single steps under "Replace one member" in docs/operating/containers.md of etcd-ts.',
);

/** Each is empty if it is left to kubectl. */
export interface Scope {
  readonly context: string;
  readonly namespace: string;
}

export class Kubectl {
  readonly scope: Scope;
  readonly #session: Session;
  readonly #signal: AbortSignal | undefined;

  constructor(session: Session, scope: Scope, signal: AbortSignal | undefined) {
    this.#session = session;
    this.scope = scope;
    this.#signal = signal;
  }

  /** Fixes the current context, because the user may switch it in another terminal during the run. */
  static async open(session: Session, scope: Scope): Promise<Kubectl> {
    const given = new Kubectl(session, scope, session.signal);
    if (scope.context !== "") return given;
    // Inside a pod, kubectl has no context.
    const { code, stdout } = await given.run(["config", "current-context"]);
    return given.with({ context: code === 0 ? stdout.trim() : "" });
  }

  with(change: Partial<Scope>): Kubectl {
    return new Kubectl(this.#session, { ...this.scope, ...change }, this.#signal);
  }

  /** The same, for steps that Ctrl-C must not cut off or prevent. */
  get uninterrupted(): Kubectl {
    return new Kubectl(this.#session, this.scope, undefined);
  }

  #wordsOf(args: readonly string[]): string[] {
    const flags = Object.entries(this.scope).flatMap(([name, value]) => (value === "" ? [] : `--${name}=${value}`));
    return ["kubectl", ...flags, ...args];
  }

  /** Returns the command for the user to run. */
  line(...args: string[]): Report {
    return commandLine(this.#wordsOf(args));
  }

  run(args: readonly string[], options: ExecuteOptions = {}): Promise<Result> {
    const { network, context } = this.#session;
    const { signal = this.#signal } = options;
    // A plugin for the login may ask on the terminal, but Ctrl-C then reaches kubectl too.
    const all = { ...options, env: context.io.env, signal, mayAsk: signal !== undefined };
    return network.here(this.#wordsOf(args), all).catch((error: NodeJS.ErrnoException) => {
      throw error.code === "ENOENT" ? new HostError("this command needs kubectl to reach a pod") : error;
    });
  }

  /** @throws HostError with `failure` and kubectl's own error */
  async must(args: readonly string[], failure: string, advice?: Report): Promise<Result> {
    const result = await this.run(args);
    if (result.code === 0) return result;
    throw new HostError(failure, errorsOf(result), advice);
  }

  /** Returns undefined if there is no such object. */
  async get<T>(what: string, ...flags: string[]): Promise<T | undefined> {
    return answerOf<T>(
      await this.must(["get", what, ...flags, "--ignore-not-found", "--output=json"], `cannot read ${what}`),
    );
  }

  pod(name: string): Promise<Pod | undefined> {
    return this.get<Pod>(`pod/${name}`);
  }
}
