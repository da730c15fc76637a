/** A running `etcdctl backup run`, and the tools that read its repository. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { Output } from "../harness/output.ts";
import { must, repoRoot, run, until, SHARED_CACHE } from "../harness/processes.ts";

/** The backup commands are always ours, whichever server is tested. */
export const tools = path.join(repoRoot, "bin");

export interface Range {
  readonly chain: number;
  readonly firstRevision: number;
  readonly lastRevision: number;
  readonly times: readonly { readonly from: string; readonly to: string }[];
  readonly bases: readonly { readonly object: string; readonly revision: number; readonly reason: string }[];
  readonly gapAfter: string | null;
}

export class Backup implements AsyncDisposable {
  readonly process: ChildProcess;
  readonly #exit: Promise<unknown[]>;
  readonly #output: Output;

  constructor(args: readonly string[], env: Readonly<Record<string, string>> = {}, bin = tools) {
    this.process = spawn(path.join(bin, "etcdctl"), ["backup", "run", ...args], {
      env: { PATH: process.env["PATH"], ...SHARED_CACHE, ...env },
    });
    this.#output = new Output(this.process.stderr);
    this.#exit = once(this.process, "close");
  }

  get log(): string {
    return this.#output.text;
  }

  async logs(text: string): Promise<void> {
    await until(`the backup logs "${text}"`, () => this.log.includes(text) || this.process.exitCode !== null);
    if (!this.log.includes(text)) throw new Error(`the backup has ended: ${this.log}`);
  }

  /** Waits until a directory has a revision. A failure shows the log. */
  async stores(repository: string, revision: number): Promise<void> {
    await until("the backup is up to date", () => storedRevision(repository) >= revision).catch((error) => {
      throw new Error(`${error.message}: ${this.log}`);
    });
  }

  /** Returns the exit code. */
  async end(signal: NodeJS.Signals): Promise<unknown> {
    this.process.kill(signal);
    return (await this.#exit)[0];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end("SIGKILL");
  }
}

export async function rangesOf(repository: string, env: Record<string, string> = {}): Promise<Range[]> {
  return JSON.parse((await run("etcdctl", ["backup", "list", repository, "-w", "json"], { bin: tools, env })).stdout)
    .ranges;
}

/** Returns the paths of a directory's segments, in order. */
export const segmentsOf = (repository: string): string[] =>
  fs
    .readdirSync(repository, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".seg"))
    .sort()
    .map((name) => path.join(repository, name));

/** Returns the newest revision that a directory's last chain has. */
export const storedRevision = (repository: string): number =>
  Number(/-r\d+-(\d+)-t/.exec(segmentsOf(repository).at(-1) ?? "")?.[1] ?? 0);

/** Returns the keys and values of a moment. */
export async function exported(args: readonly string[], env: Record<string, string> = {}) {
  const lines = (await must("etcdutl", ["export", ...args], { bin: tools, env })).split("\n").filter(Boolean);
  return Object.fromEntries(lines.map((line) => JSON.parse(line)).map(({ key, value }) => [key, value]));
}

/** The wall clock of the programs that get `env`. Their monotonic clock is left alone, as in a real step. */
export class ShiftedClock {
  readonly env: Record<string, string>;
  readonly #file: string;
  #shiftMs = 0;

  constructor(folder: string) {
    this.#file = path.join(folder, "shift");
    const script = path.join(folder, "clock.cjs");
    const source = `const Real = Date, real = Date.now;
      Real.now = () => real() + Number(require("fs").readFileSync(${JSON.stringify(this.#file)}, "utf8"));
      globalThis.Date = new Proxy(Real, { construct: (_, a, made) => Reflect.construct(Real, a.length ? a : [Real.now()], made) });`;
    fs.writeFileSync(script, source);
    this.env = { NODE_OPTIONS: `--require ${script}` };
    this.step(0);
  }

  step(ms: number): void {
    this.#shiftMs += ms;
    fs.writeFileSync(`${this.#file}.new`, String(this.#shiftMs));
    fs.renameSync(`${this.#file}.new`, this.#file);
  }

  now(): number {
    return Date.now() + this.#shiftMs;
  }
}
