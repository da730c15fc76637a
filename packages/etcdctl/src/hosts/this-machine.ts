// Runs programs on the operator's machine: etcdctl in this process, and all calls of etcdutl in one other.
import { type Io, runInProcess } from "@etcd-ts/cli";
import { EtcdutlChannel } from "./channel.ts";
import { type ExecuteOptions, execute, textOf, unlessAborted } from "./execute.ts";
import { afterPrefix, type Launcher } from "./network.ts";

/** A command takes only its own variables from its caller. Libraries read the others, such as HTTPS_PROXY, from the process. */
const needsOwnProcess = ({ env = process.env }: ExecuteOptions): boolean =>
  Object.keys({ ...process.env, ...env }).some(
    (name) => !name.startsWith("ETCDCTL_") && env[name] !== process.env[name],
  );

export class ThisMachine implements Disposable {
  readonly #io: Io;
  readonly #etcdutl: EtcdutlChannel;

  /** @param signal ends the job of etcdutl */
  constructor(io: Io, signal: AbortSignal) {
    this.#io = io;
    const launch: Launcher = (words, options) => execute(words, { ...options, signal });
    this.#etcdutl = new EtcdutlChannel(launch, io.sibling("etcdutl"));
  }

  readonly launch: Launcher = async (words, options = {}) => {
    const { env = process.env, signal } = options;
    const input = textOf(options);
    if (input === undefined || needsOwnProcess(options)) return execute(words, options);
    signal?.throwIfAborted();

    const ofEtcdctl = afterPrefix(this.#io.sibling("etcdctl"), words);
    if (ofEtcdctl) {
      const { runCli } = await import("../run.ts");
      return unlessAborted(runInProcess({ ...this.#io, env }, { words: ofEtcdctl, input }, runCli), signal);
    }
    // Without a signal, it is a step that Ctrl-C must not end.
    const ofEtcdutl = signal && afterPrefix(this.#io.sibling("etcdutl"), words);
    return ofEtcdutl ? this.#etcdutl.run({ words: ofEtcdutl, input }, signal) : execute(words, options);
  };

  [Symbol.dispose](): void {
    this.#etcdutl.end();
  }
}
