/** One command line of a case, and its process. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import os from "node:os";
import { cleanEnvironment } from "../e2e/harness/processes.ts";
import type { CommandStep } from "./case.ts";
import type { Variables } from "./variables.ts";

const ESCAPES: Readonly<Record<string, string>> = { n: "\n", t: "\t", r: "\r" };
const QUOTED = /'([^']*)'|"((?:\\.|[^"\\])*)"/gs;
const TIMEOUT_SECONDS = 60;

const unescaped = (text: string): string =>
  text.replace(/\\(?:x(..)|(.))/gs, (_, hex, letter) =>
    hex ? String.fromCharCode(Number.parseInt(hex, 16)) : (ESCAPES[letter] ?? letter),
  );

export function wordsOf({ run }: CommandStep): readonly string[] {
  if (typeof run !== "string") return run;
  const words = run.match(new RegExp(`(?:${QUOTED.source}|\\S)+`, "gs")) ?? [];
  return words.map((word) => word.replace(QUOTED, (_, single, double) => single ?? unescaped(double)));
}

/** Returns the command as its recording shows it. */
export function labelOf({ run, env = {}, stdin, stdinHex, stdinSize }: CommandStep): string {
  const words = Object.entries(env).map(
    ([name, value]) => `${name}=${/[^\w./:${}<>,-]/.test(value) ? JSON.stringify(value) : value}`,
  );
  words.push(typeof run === "string" ? run.replaceAll("\n", "\\n") : JSON.stringify(run));
  if (stdin !== undefined)
    words.push("<<<", stdin.length > 300 ? `(${stdin.length} characters)` : JSON.stringify(stdin));
  if (stdinHex !== undefined) words.push(`<<< hex ${stdinHex}`);
  if (stdinSize !== undefined) words.push(`<<< (${stdinSize} times x)`);
  return words.join(" ");
}

function inputOf({ stdin, stdinHex, stdinSize }: CommandStep, variables: Variables): Buffer | string | undefined {
  if (stdinHex !== undefined) return Buffer.from(stdinHex, "hex");
  if (stdinSize !== undefined) return "x".repeat(stdinSize);
  return stdin && variables.expand(stdin);
}

export class RunningCommand {
  readonly step: CommandStep;
  readonly child: ChildProcess;
  readonly #closed: Promise<unknown>;
  readonly #pieces = { stdout: [] as Buffer[], stderr: [] as Buffer[] };

  constructor(file: string, args: readonly string[], step: CommandStep, variables: Variables) {
    const cwd = variables.get("tmp");
    const input = inputOf(step, variables);
    const env = cleanEnvironment({ TZ: "UTC", LC_ALL: "C.UTF-8", TMPDIR: cwd, NO_PROXY: "*", no_proxy: "*" });
    for (const [name, value] of Object.entries(step.env ?? {})) env[name] = variables.expand(value);
    const stdin = input !== undefined || step.stdinOpen ? "pipe" : "ignore";
    this.step = step;
    // A process group of its own lets a signal reach the children of `lock` and `watch`, as Ctrl-C does.
    this.child = spawn(file, args.map(variables.expand), { cwd, env, detached: true, stdio: [stdin, "pipe", "pipe"] });
    this.#closed = once(this.child, "close");
    for (const stream of ["stdout", "stderr"] as const) {
      this.child[stream]?.on("data", (piece: Buffer) => this.#pieces[stream].push(piece));
    }
    // A command may exit without reading its input.
    this.child.stdin?.on("error", () => {}).write(input ?? "");
    if (!step.stdinOpen) this.child.stdin?.end();
  }

  output(stream: "stdout" | "stderr"): Buffer {
    return Buffer.concat(this.#pieces[stream]);
  }

  get text(): string {
    return `${this.output("stdout")}${this.output("stderr")}`;
  }

  /** Waits for the end, after sending the signal. Returns the exit code, the name of a signal, or `timed out`. */
  async end(signal?: NodeJS.Signals): Promise<string> {
    if (signal) this.#kill(signal);
    const timer = setTimeout(() => this.#kill("SIGKILL"), (this.step.timeout ?? TIMEOUT_SECONDS) * 1000);
    await this.#closed.finally(() => clearTimeout(timer));
    const { exitCode, signalCode } = this.child;
    if (signalCode === "SIGKILL" && signal !== "SIGKILL") return "timed out";
    return signal && exitCode === 128 + os.constants.signals[signal] ? signal : String(signalCode ?? exitCode);
  }

  #kill(signal: NodeJS.Signals): void {
    const { pid, exitCode, signalCode } = this.child;
    if (pid && exitCode === null && signalCode === null) process.kill(-pid, signal);
  }
}
