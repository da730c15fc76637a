// The command that restores entries of `deletions`.
import { fromBytes, shellCommand } from "@etcd-ts/cli";
import type { Deletion } from "@etcd-ts/undo";
import { listWord, replaceWord } from "../../changes/verdict.ts";
import type { CommandContext } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import { sourceWords } from "../../sources/flags.ts";

const DETACH = "--ended-leases=detach";

/** What `deletions` has searched. `revert` repeats that search, so that it finds the same entry. */
export interface Search {
  /** Empty for all keys. */
  readonly prefix: string;
  readonly sinceMs: number | undefined;
}

/** Returns the values of --replace for the terminating objects of an entry whose deletion can be taken back. */
export const heldKeys = ({ keys }: Deletion): string[] =>
  keys.filter(({ isHeld }) => isHeld).map(({ key }) => fromBytes(key));

/** @param entries of one part of a source, and not empty @param more further flags */
export function revertCommand(
  context: CommandContext,
  entries: readonly Deletion[],
  search?: Search,
  more: readonly string[] = [],
): string {
  const { flags, command } = context;
  const [{ part, isRoutine, isLeased }] = entries as [Deletion];
  const hasEtcdPrefix = command.findFlag("--etcd-prefix") && flags.string("etcd-prefix") !== "";
  // A loss in a gap is found only with the chains on both sides.
  const { chain, isNewest } = entries.some(({ isInGap }) => isInGap) ? {} : part.about;
  const held = entries.flatMap(heldKeys);
  const { prefix = "", sinceMs } = search ?? {};
  return shellCommand([
    ...[...programWords(context), "revert", `--deletion=${listWord(entries.map(({ id }) => id))}`],
    ...(isRoutine ? ["--routine"] : []),
    // Their lease has ended, so the command would otherwise write nothing.
    ...(isRoutine && isLeased && !more.includes(DETACH) ? [DETACH] : []),
    ...sourceWords(context),
    ...(hasEtcdPrefix ? [`--etcd-prefix=${flags.string("etcd-prefix")}`] : []),
    ...(chain === undefined || isNewest ? [] : [`--chain=${chain}`]),
    ...(sinceMs === undefined ? [] : [`--since=${new Date(sinceMs).toISOString()}`]),
    ...(held.length > 0 ? [replaceWord(held.map((key) => ({ key, name: "" })))] : []),
    ...more,
    ...(prefix === "" ? [] : [...(prefix.startsWith("-") ? ["--"] : []), prefix]),
  ]);
}
