/**
 * Catches the signals that would end this process, and finds out whether its whole process group has received them, as
 * from a terminal, `timeout` or systemd. A process cannot see who else has got a signal, so it asks an idle shell.
 */
import { spawn } from "node:child_process";
import os from "node:os";
import { endingSignals } from "@etcd-ts/cli";
import { sleep } from "@etcd-ts/client/internal";

/** Time for a sender to get from one process to the others. */
const SENDER_MS = 100;
const TRAPPED = ["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM"] as const;

export interface Arrival {
  readonly name: NodeJS.Signals;
  /** False if only the shell has received it so far. */
  readonly isForTool: boolean;
  readonly isForGroup: boolean;
  /** By the clock of the constructor. */
  readonly time: number;
}

/** Ends the shell, and returns the signal that it has received, with the text of /proc/uptime at that moment. */
type AskShell = () => Promise<{ signal: NodeJS.Signals | "none" | "noShell"; uptime: string }>;
type Clock = (uptime?: string) => number;

function startShell(onSignalled: () => void): AskShell {
  const note = "read uptime </proc/uptime; echo $uptime";
  const traps = TRAPPED.map((name) => `trap '${note}; exit ${128 + os.constants.signals[name]}' ${name.slice(3)}; `);
  const shell = spawn("/bin/sh", ["-c", `${traps.join("")}read line; exit 0`], {
    stdio: ["pipe", "pipe", "ignore"],
    env: {},
  });
  let uptime = "";
  shell.stdout?.on("data", (text) => {
    uptime += text;
  });
  const shellReport: ReturnType<AskShell> = new Promise((resolve) => {
    shell.on("error", () => resolve({ signal: "noShell", uptime }));
    shell.on("close", (code, killedBy) => {
      const name = killedBy ?? TRAPPED.find((each) => 128 + os.constants.signals[each] === code);
      if (name) onSignalled();
      resolve({ signal: name ?? "none", uptime });
    });
  });
  return () => {
    shell.stdin?.destroy();
    return shellReport;
  };
}

export class SignalWatch implements Disposable {
  readonly #names: readonly NodeJS.Signals[] = process.platform === "win32" ? [] : [...endingSignals(), "SIGQUIT"];
  readonly #pending = new Set<NodeJS.Signals>();
  readonly #clock: Clock;
  readonly #report: (arrival: Arrival) => void;
  #askShell: AskShell | undefined;
  #round: Promise<void> | undefined;

  constructor(clock: Clock, report: (arrival: Arrival) => void) {
    this.#clock = clock;
    this.#report = report;
    for (const name of this.#names) process.on(name, this.#onSignal);
    if (this.#names.length > 0) this.#replaceShell();
  }

  /** Resolves when the signals that are under way have been reported. Node orders them neither with exits nor with each other. */
  settle(): Promise<void> {
    this.#round ??= this.#reportSoon(this.#clock());
    return this.#round;
  }

  readonly #onSignal = (name: NodeJS.Signals): void => {
    this.#pending.add(name);
    void this.settle();
  };

  /** Its end begins a round too, so that its report never counts for a later signal. */
  #replaceShell(): void {
    this.#askShell = startShell(() => void this.settle());
  }

  async #reportSoon(noticedAt: number): Promise<void> {
    if (!this.#askShell) return;
    await sleep(SENDER_MS);
    const shellReport = await this.#askShell?.();
    if (!shellReport || !this.#askShell) return;
    this.#replaceShell();
    this.#round = undefined;

    // On a busy machine, the job may begin its clean-up long before this process gets its turn. The shell is quicker.
    const time = Math.min(noticedAt, this.#clock(shellReport.uptime));
    const seenByShell = this.#names.filter((name) => name === shellReport.signal);
    for (const name of new Set([...this.#pending, ...seenByShell])) {
      const isOfKeyboard = name === "SIGINT" || name === "SIGQUIT";
      const isForGroup = shellReport.signal === "noShell" ? isOfKeyboard : seenByShell.length > 0;
      this.#report({ name, isForTool: this.#pending.has(name), isForGroup, time });
    }
    this.#pending.clear();
  }

  [Symbol.dispose](): void {
    for (const name of this.#names) process.off(name, this.#onSignal);
    void this.#askShell?.();
    this.#askShell = undefined;
  }
}
