/**
 * Passes the signals that would end this process on to the command, unless the command has received them too. A terminal,
 * `timeout` and systemd signal all processes, and a second signal would cut the command's clean-up short.
 */
import { spawn } from "node:child_process";
import { endingSignals } from "@etcd-ts/cli";
import { sleep } from "@etcd-ts/client/internal";

/** Time for a sender to get from this process to the others. */
const SENDER_MS = 100;

/**
 * Starts an idle shell beside the command, because a process cannot see who else has got a signal. The result ends it,
 * and returns whether it has been signalled; undefined if there is no shell.
 */
function startWitness(): () => Promise<boolean | undefined> {
  const script = "trap 'exit 1' HUP INT QUIT TERM; read line; exit 0";
  const shell = spawn("/bin/sh", ["-c", script], { stdio: ["pipe", "ignore", "ignore"], env: {} });
  const wasSignalled = new Promise<boolean | undefined>((resolve) => {
    shell.on("error", () => resolve(undefined)).on("exit", (code) => resolve(code !== 0));
  });
  return () => {
    shell.stdin?.destroy();
    return wasSignalled;
  };
}

export class SignalRelay implements Disposable {
  readonly received = new Set<NodeJS.Signals>();
  readonly #names: readonly NodeJS.Signals[] = process.platform === "win32" ? [] : [...endingSignals(), "SIGQUIT"];
  readonly #pending = new Set<NodeJS.Signals>();
  readonly #pass: (name: NodeJS.Signals) => void;
  #askWitness = this.#names.length > 0 ? startWitness() : undefined;

  constructor(pass: (name: NodeJS.Signals) => void) {
    this.#pass = pass;
    for (const name of this.#names) process.on(name, this.#onSignal);
  }

  readonly #onSignal = (name: NodeJS.Signals): void => {
    if (this.#pending.size === 0) void this.#passPending();
    this.#pending.add(name);
    this.received.add(name);
  };

  async #passPending(): Promise<void> {
    await sleep(SENDER_MS);
    const wasShared = await this.#askWitness?.();
    if (!this.#askWitness) return;
    this.#askWitness = startWitness();

    for (const name of this.#pending) {
      const isOfKeyboard = name === "SIGINT" || name === "SIGQUIT";
      if (!(wasShared ?? isOfKeyboard)) this.#pass(name);
    }
    this.#pending.clear();
  }

  [Symbol.dispose](): void {
    for (const name of this.#names) process.off(name, this.#onSignal);
    void this.#askWitness?.();
    this.#askWitness = undefined;
  }
}
