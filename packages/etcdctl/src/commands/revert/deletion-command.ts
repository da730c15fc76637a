// The commands that list and restore entries of `deletions`.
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

const etcdPrefixWords = ({ flags, command }: CommandContext): string[] =>
  command.findFlag("--etcd-prefix") && flags.string("etcd-prefix") !== ""
    ? [`--etcd-prefix=${flags.string("etcd-prefix")}`]
    : [];

const searchWords = ({ prefix = "", sinceMs }: Partial<Search>, more: readonly string[] = []): string[] => [
  ...(sinceMs === undefined ? [] : [`--since=${new Date(sinceMs).toISOString()}`]),
  ...more,
  ...(prefix === "" ? [] : [...(prefix.startsWith("-") ? ["--"] : []), prefix]),
];

/** @param source the flags that name the source */
export const listCommand = (context: CommandContext, search: Partial<Search>, source = sourceWords(context)): string =>
  shellCommand([...programWords(context), "deletions", ...source, ...etcdPrefixWords(context), ...searchWords(search)]);

/** Returns the command that lists the deletions in the cluster's own history. */
export function historyCommand(context: CommandContext, prefix: string): string {
  const source = sourceWords(context).filter((word) => word.startsWith("--encryption-config="));
  return listCommand(context, { prefix }, source);
}

/** @param entries of one part of a source, and not empty @param more further flags */
export function revertCommand(
  context: CommandContext,
  entries: readonly Deletion[],
  search?: Search,
  more: readonly string[] = [],
): string {
  const [{ part, isRoutine, isLeased }] = entries as [Deletion];
  // A loss in a gap is found only with the chains on both sides.
  const { chain, isNewest } = entries.some(({ isInGap }) => isInGap) ? {} : part.about;
  const held = entries.flatMap(heldKeys);
  const replace = held.length > 0 ? [replaceWord(held.map((key) => ({ key, name: "" })))] : [];
  return shellCommand([
    ...[...programWords(context), "revert", `--deletion=${listWord(entries.map(({ id }) => id))}`],
    ...(isRoutine ? ["--routine"] : []),
    // Their lease has ended, so the command would otherwise write nothing.
    ...(isRoutine && isLeased && !more.includes(DETACH) ? [DETACH] : []),
    ...sourceWords(context),
    ...etcdPrefixWords(context),
    ...(chain === undefined || isNewest ? [] : [`--chain=${chain}`]),
    ...searchWords(search ?? {}, [...replace, ...more]),
  ]);
}
