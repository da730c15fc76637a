// What all changes from the page share: the guard of --write and PREFIX, and runs of the undo.
import { keyText } from "@etcd-ts/cli";
import type { Encryption } from "@etcd-ts/kubernetes";
import { linkedAbort } from "@etcd-ts/client/internal";
import {
  type ChangeOptions,
  type Connection,
  type KubernetesOptions,
  type Listener,
  type Outcome,
  Run,
  type WantedState,
} from "@etcd-ts/undo";
import { connectionOf, failureOfRun, surroundingsOf } from "../../changes/index.ts";
import { BULK_TIMEOUT_MS, type CommandContext, type Connected, type CtlClient } from "../../context.ts";
import { hasPrefix } from "./names.ts";

const DEFAULTS = {
  isDryRun: false,
  keepsExisting: false,
  endedLeases: "skip",
  rate: 0,
  unchangedSince: undefined,
  overwrites: false,
};

export interface WritingOptions {
  readonly connect: () => Promise<Connected<CtlClient>>;
  readonly mayWrite: boolean;
  /** No write leaves this prefix. */
  readonly root: Uint8Array;
  readonly encryption: Encryption;
  /** Aborted when the server is to stop. */
  readonly stop: AbortSignal;
}

export class Writing {
  readonly #context: CommandContext;
  readonly options: WritingOptions;

  constructor(context: CommandContext, options: WritingOptions) {
    this.#context = context;
    this.options = options;
  }

  requireWrite(): void {
    if (!this.options.mayWrite)
      throw new Error("nothing was changed: the page is read-only; start etcdctl ui with --write");
  }

  requireInside(key: Uint8Array): void {
    const { root } = this.options;
    if (hasPrefix(key, root)) return;
    throw new Error(`"${keyText(key)}" is outside ${keyText(root)}, the prefix with which etcdctl ui was started`);
  }

  /** Returns a connection that refuses to write outside the prefix, and whose calls end with the signal. */
  async connect(signal?: AbortSignal): Promise<Connected & Connection> {
    const shared = await this.options.connect();
    const { client } = shared;
    // The page follows a restore, but a change that has begun must not go on in the restored cluster.
    const left = shared.clusterChoice?.left;
    const connected: Connected = {
      ...shared,
      client: {
        endpoints: client.endpoints,
        call(method, request, options) {
          const ended = linkedAbort(options && "signal" in options ? options.signal : signal, left);
          return client.call(method, request, { ...options, signal: ended.signal }).finally(ended.unlink);
        },
        async [Symbol.asyncDispose]() {},
      },
    };
    return {
      ...connected,
      ...connectionOf(connected),
      client: connected.client,
      requireWritable: (key) => this.requireInside(key),
    };
  }

  /** Like `connect`, with the patience of a command that changes many keys. */
  async connectForRun(signal?: AbortSignal): Promise<Connected & Connection> {
    const connection = await this.connect(signal);
    return this.#context.flags.changed("command-timeout") ? connection : { ...connection, timeoutMs: BULK_TIMEOUT_MS };
  }

  plan(connection: Connection, wanted: WantedState, options: Partial<ChangeOptions> & Listener): Promise<Run> {
    // No journal: the user agrees to each preview, and a run protects what has changed since that one.
    return Run.plan(connection, wanted, { ...DEFAULTS, ...surroundingsOf(this.#context), env: {}, ...options });
  }

  /** Returns the options for the checks of Kubernetes objects, whose warnings go to the terminal. */
  get checks(): KubernetesOptions {
    const { encryption } = this.options;
    return { prefix: undefined, excluded: [], encryption, report: (line) => this.log(`${line}\n`) };
  }

  /** Writes a plan. `problem` says what is left to do. */
  async carryOut(connected: Connected, run: Run): Promise<Outcome & { readonly problem: string | undefined }> {
    const { stop } = this.options;
    const outcome = await run.carryOut(stop);
    return {
      ...outcome,
      problem: (await failureOfRun(connected, outcome, { signal: stop, isGuarded: true }))?.message,
    };
  }

  /** Tells the terminal, because the browser may have gone. */
  log(text: string): void {
    this.#context.io.err.write(text);
  }
}
