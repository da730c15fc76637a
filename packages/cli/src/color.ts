// Colours of the output: used only on a terminal, unless `--color=always` is set.
import type { Io } from "./io.ts";

export interface Colors {
  /** Names, such as keys, columns and options. */
  name(text: string): string;
  /** Success and new values. */
  good(text: string): string;
  /** Errors and deleted values. */
  bad(text: string): string;
  /** Secondary information. */
  faint(text: string): string;
}

const same = (text: string): string => text;
export const noColors: Colors = { name: same, good: same, bad: same, faint: same };

/** Returns the colours for a stream, as chosen by --color, NO_COLOR and TERM. */
export async function openColors(choice: string, isTerminal: boolean, env: Io["env"]): Promise<Colors> {
  const isWanted = choice === "always" || (choice === "auto" && isTerminal && !env.NO_COLOR && env.TERM !== "dumb");
  if (!isWanted) return noColors;
  const { Chalk } = await import("chalk");
  const chalk = new Chalk({ level: 1 });
  return { name: chalk.cyan, good: chalk.green, bad: chalk.red, faint: chalk.gray };
}
