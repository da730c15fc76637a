import { type Flags, type Io, terminalText } from "@etcd-ts/cli";
import type { CommandContext } from "../context.ts";

/** Returns whether a person can answer a question. */
export const canAsk = ({ input, err }: Io): boolean => input.isTerminal && err.isTerminal;

export const shouldConfirm = ({ flags, io }: { flags: Flags; io: Io }): boolean => canAsk(io) && !flags.bool("yes");

/** Asks a question, which must end in `?`; returns true only for the answers `y` and `yes`. */
export async function isConfirmed({ io, savedContext }: CommandContext, question: string): Promise<boolean> {
  const cluster = savedContext()?.title;
  io.err.write(`${cluster === undefined ? "" : `${cluster}: `}${terminalText(question)} [y/N] `);
  return /^y(?:es)?$/i.test((await io.input.readLine(false)).trim());
}
