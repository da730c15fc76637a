// Asks the person at a terminal before a change.
import type { Flags } from "./flags.ts";
import type { Input, Output } from "./io.ts";

interface Dialog {
  readonly input: Pick<Input, "isTerminal" | "readLine">;
  readonly err: Output;
}

/** Returns whether a person can answer a question. */
export const canAsk = ({ input, err }: Dialog): boolean => input.isTerminal && err.isTerminal;

export const shouldConfirm = ({ flags, io }: { flags: Flags; io: Dialog }): boolean => canAsk(io) && !flags.bool("yes");

/** Prints a question as it is, and returns true only for the answers `y` and `yes`. */
export async function answersYes({ input, err }: Dialog, question: string): Promise<boolean> {
  err.write(`${question} [y/N] `);
  return /^y(?:es)?$/i.test((await input.readLine(false)).trim());
}
