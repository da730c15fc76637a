// The command that restores one entry of `deletions`.
import { fromBytes, shellCommand } from "@etcd-ts/cli";
import type { Deletion } from "@etcd-ts/sources/deletions";
import type { CommandContext } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import { sourceWords } from "../../sources/flags.ts";
import { replaceWord } from "./verdict.ts";

/** What `deletions` has searched. `revert` repeats that search, so that it finds the same entry. */
export interface Search {
  /** Empty for all keys. */
  readonly prefix: string;
  readonly sinceMs: number | undefined;
}

/** Returns the values of --replace for the claims of an entry that are still terminating. */
export function terminatingClaims({ keys }: Deletion): string[] {
  return keys
    .filter(({ state }) => state === "terminating")
    .map(({ key }) => fromBytes(key))
    .filter((key) => key.includes("/persistentvolumeclaims/"));
}

/** @param more further flags */
export function revertCommand(
  context: CommandContext,
  entry: Deletion,
  search?: Search,
  more: readonly string[] = [],
): string {
  const { flags, command } = context;
  const { revision, part, isRoutine } = entry;
  const hasEtcdPrefix = command.findFlag("--etcd-prefix") && flags.string("etcd-prefix") !== "";
  const { chain, isNewest } = part.about;
  const claims = terminatingClaims(entry);
  const { prefix = "", sinceMs } = search ?? {};
  return shellCommand([
    ...[...programWords(context), "revert", `--deletion=${revision}`],
    ...(isRoutine ? ["--routine"] : []),
    ...sourceWords(context),
    ...(hasEtcdPrefix ? [`--etcd-prefix=${flags.string("etcd-prefix")}`] : []),
    ...(chain === undefined || isNewest ? [] : [`--chain=${chain}`]),
    ...(sinceMs === undefined ? [] : [`--since=${new Date(sinceMs).toISOString()}`]),
    ...(claims.length > 0 ? [replaceWord(claims.map((key) => ({ key, name: "" })))] : []),
    ...more,
    ...(prefix === "" ? [] : [...(prefix.startsWith("-") ? ["--"] : []), prefix]),
  ]);
}
