import { answersYes, terminalText } from "@etcd-ts/cli";
import type { CommandContext } from "../context.ts";

export { canAsk, shouldConfirm } from "@etcd-ts/cli";

/** Asks a question, which must end in `?`; returns true only for the answers `y` and `yes`. */
export async function isConfirmed({ io, savedContext }: CommandContext, question: string): Promise<boolean> {
  const cluster = savedContext()?.title;
  return answersYes(io, `${cluster === undefined ? "" : `${cluster}: `}${terminalText(question)}`);
}
