// Tells root how to hand a new data directory to the user who runs the server.
import { type Report, report, sentence, shellCommand, usesOwnWords } from "@etcd-ts/cli";
import type { Copy, PendingChown } from "@etcd-ts/server/storage";
import type { CommandContext } from "./context.ts";
import { asOperand } from "./print.ts";

export const chownCommand = ({ owner, dirs }: PendingChown): string =>
  shellCommand(["chown", "-RH", owner ? `${owner.uid}:${owner.gid}` : "etcd:", ...dirs.map(asOperand)]);

/** Returns the command that a directory needs if its owner cannot open it. */
export function unlockCommands({ dataDir, walDir, verified }: Pick<Copy, "dataDir" | "walDir" | "verified">): string[] {
  const owner = verified.judgement?.lockOut?.owner;
  return owner ? [chownCommand({ owner, dirs: [dataDir, walDir].filter(Boolean) })] : [];
}

/** Returns the advice as a field of a log line, because scripts expect no other lines than etcd's. */
export const chownFields = (pending: PendingChown) => ({ "unless-etcd-runs-as-root": chownCommand(pending) });

export function chownAdvice(pending: PendingChown): Report {
  const text = pending.owner
    ? "Before you start etcd, run:"
    : "The files belong to root. If etcd runs as another user, such as etcd, run:";
  return sentence(text, { command: chownCommand(pending) });
}

/** Prints the advice where the log lines, which have it too, are left out. */
export function printChown({ io }: CommandContext, pending: PendingChown | undefined): void {
  if (pending && usesOwnWords(io)) report(io.err, chownAdvice(pending));
}
