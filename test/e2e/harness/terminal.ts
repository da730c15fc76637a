/** Pseudo-terminals created by util-linux's `script`. Tests that need one are skipped if that is not installed. */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { until } from "./processes.ts";

export const hasScript = spawnSync("script", ["--version"]).stdout?.includes("util-linux") ?? false;
if (!hasScript) console.warn("terminal tests are skipped: util-linux's `script` is not installed");

const quoted = (word: string): string => `'${word.replaceAll("'", `'\\''`)}'`;

/** A program on a terminal: its screen output, and keyboard input for it. */
export class Terminal {
  readonly #child: ChildProcess;
  #shown = "";

  /** @param hasSize false: a terminal with 0 rows and columns, as created by programs that only parse the output */
  constructor(words: readonly string[], env: Record<string, string>, hasSize = true) {
    const size = hasSize ? "rows 24 cols 80" : "rows 0 cols 0";
    const command = `stty ${size}; exec ${words.map(quoted).join(" ")}`;
    this.#child = spawn(
      "script",
      ["--quiet", "--flush", "--return", "--echo", "never", "--command", command, "/dev/null"],
      {
        env: {
          PATH: process.env.PATH,
          HOME: process.env.HOME,
          XDG_CONFIG_HOME: process.env.XDG_CONFIG_HOME,
          TERM: "xterm",
          ...env,
        },
        stdio: ["pipe", "pipe", "pipe"],
      },
    );
    this.#child.stdout?.on("data", (chunk: Buffer) => {
      this.#shown += chunk.toString();
    });
    this.#child.stdin?.on("error", () => {});
  }

  /** The screen output with \n line ends. */
  get shown(): string {
    return this.#shown.replaceAll("\r\n", "\n");
  }

  /** Returns the output of `stty -a` for the terminal. Needs Linux. */
  settings(): string {
    const { pid } = this.#child;
    const program = fs.readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").trim();
    return spawnSync("stty", ["-a", "-F", `/proc/${program}/fd/0`], { encoding: "utf8" }).stdout;
  }

  /** Waits until the screen shows `text`, then types `keys`. */
  async answer(text: string | RegExp, keys: string): Promise<void> {
    await this.waitFor(text);
    this.#child.stdin?.write(keys);
  }

  async waitFor(text: string | RegExp): Promise<void> {
    await until(`the screen shows ${text}`, () =>
      typeof text === "string" ? this.shown.includes(text) : text.test(this.shown),
    );
  }

  /** Takes the terminal away, as a lost connection does. */
  async hangUp(): Promise<void> {
    this.#child.kill("SIGKILL");
    await once(this.#child, "exit");
  }

  async end(): Promise<number> {
    if (this.#child.exitCode === null) await once(this.#child, "close");
    return this.#child.exitCode ?? -1;
  }
}
