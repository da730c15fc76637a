// Runs the user's own `kubectl`, always with the same context and namespace.
import { PassThrough } from "node:stream";
import { commandLine, type Report, sentence } from "@etcd-ts/cli";
import { NO_KUBECTL } from "../connect/pod-endpoints.ts";
import { answerOf, type ExecuteOptions, execute, linesOf, type Result } from "../hosts/execute.ts";
import { type Launcher, shell } from "../hosts/network.ts";
import { errorsOf, HostError } from "../hosts/steps.ts";
import type { Pod } from "./objects.ts";

export const SEE_MANUAL_PROCEDURE = sentence(
  'Follow the manual procedure "Replace one member" in docs/operating/containers.md of etcd-ts.',
);

/** Runs a program, and ends it with its process group when the input is closed, which the kernel does even after SIGKILL. */
const WHILE_INPUT_IS_OPEN =
  'exec 3<&0; { read _ <&3; kill -TERM -$$ || kill $$; } >/dev/null 2>&1 & exec "$@" </dev/null 3<&-';
const NOT_FOUND = 127;

/** Runs a program that cannot outlive this process. On Windows, Node sees to that for a child that is not detached. */
const launchAttached: Launcher = (words, options = {}) => {
  if (process.platform === "win32") return execute(words, { ...options, mayAsk: true });
  if (options.input) return execute(words, options);
  return execute(["/bin/sh", ...shell(WHILE_INPUT_IS_OPEN, ...words).slice(1)], {
    ...options,
    input: new PassThrough(),
  });
};

/** Each is empty if it is left to kubectl. */
export interface Scope {
  readonly context: string;
  readonly namespace: string;
}

interface KubectlOptions {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Ends the calls that run. */
  readonly signal?: AbortSignal | undefined;
  /** Runs programs in tests. */
  readonly launch?: Launcher | undefined;
}

export class Kubectl {
  readonly scope: Scope;
  readonly #options: KubectlOptions;

  constructor(scope: Scope, options: KubectlOptions) {
    this.scope = scope;
    this.#options = options;
  }

  /** Fixes the current context, because the user may switch it in another terminal during the run. */
  static async open(scope: Scope, options: KubectlOptions): Promise<Kubectl> {
    const given = new Kubectl(scope, options);
    if (scope.context !== "") return given;
    // Inside a pod, kubectl has no context.
    const { code, stdout } = await given.run(["config", "current-context"]);
    return given.with({ context: code === 0 ? stdout.trim() : "" });
  }

  with(change: Partial<Scope>): Kubectl {
    return new Kubectl({ ...this.scope, ...change }, this.#options);
  }

  /** Returns the same, with calls that end at this signal instead. */
  until(signal: AbortSignal | undefined): Kubectl {
    return new Kubectl(this.scope, { ...this.#options, signal });
  }

  /** The same, for steps that Ctrl-C must not cut off or prevent. */
  get uninterrupted(): Kubectl {
    return this.until(undefined);
  }

  /** The namespace and the context, for a message. */
  get location(): string {
    const { context, namespace } = this.scope;
    const inNamespace = namespace ? `the namespace ${namespace}` : "kubectl's namespace";
    return context ? `${inNamespace} of kubectl's context ${context}` : inNamespace;
  }

  wordsOf(args: readonly string[]): string[] {
    const flags = Object.entries(this.scope).flatMap(([name, value]) => (value === "" ? [] : `--${name}=${value}`));
    return ["kubectl", ...flags, ...args];
  }

  /** Returns the command for the user to run. */
  line(...args: string[]): Report {
    return commandLine(this.wordsOf(args));
  }

  async run(args: readonly string[], options: ExecuteOptions = {}): Promise<Result> {
    const { env, launch = launchAttached } = this.#options;
    // A login plugin may ask on the terminal, but Ctrl-C then reaches kubectl too.
    const { signal = this.#options.signal, mayAsk = signal !== undefined } = options;
    const result = await launch(this.wordsOf(args), { ...options, env, signal, mayAsk }).catch(
      (error: NodeJS.ErrnoException) => Promise.reject(error.code === "ENOENT" ? new HostError(NO_KUBECTL) : error),
    );
    // `kubectl exec` passes on the exit code of its program.
    if (result.code === NOT_FOUND && args[0] !== "exec") throw new HostError(NO_KUBECTL);
    return result;
  }

  /** @throws HostError with `failure` and kubectl's own error */
  async must(args: readonly string[], failure: string, ...advice: readonly Report[]): Promise<Result> {
    const result = await this.run(args);
    if (result.code === 0) return result;
    throw new HostError(failure, errorsOf(result), advice);
  }

  /** Returns undefined if there is no such object. @throws HostError with kubectl's own error in its message */
  async get<T>(what: string, ...flags: string[]): Promise<T | undefined> {
    const result = await this.run(["get", what, ...flags, "--ignore-not-found", "--output=json"]);
    if (result.code !== 0) throw new HostError(`cannot read ${what}: ${errorOf(result)}`);
    return answerOf<T>(result);
  }

  pod(name: string): Promise<Pod | undefined> {
    return this.get<Pod>(`pod/${name}`);
  }
}

/** Returns kubectl's error without the log lines before it. */
export const errorOf = ({ code, stderr }: Result): string =>
  linesOf(stderr)
    .filter((line) => !/^[IWE]\d{4} /.test(line))
    .join(" ") || `kubectl has exited with ${code}`;
