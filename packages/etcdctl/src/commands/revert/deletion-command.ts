// The command that restores one entry of `deletions`.
import { fromBytes, shellCommand } from "@etcd-ts/cli";
import type { Deletion } from "@etcd-ts/sources/deletions";
import type { CommandContext } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import { replaceWord } from "./verdict.ts";

/** What `deletions` has searched. `revert` repeats that search, so that it finds the same entry. */
export interface Search {
  /** Empty for all keys. */
  readonly prefix: string;
  readonly sinceMs: number | undefined;
}

export function revertCommand(
  context: CommandContext,
  { revision, keys, part, isRoutine }: Deletion,
  search?: Search,
): string {
  const { flags, command } = context;
  const passed = ["from", "s3-endpoint", "identity", "encryption-config", "etcd-prefix"].filter(
    (name) => command.findFlag(`--${name}`) && flags.changed(name) && flags.string(name) !== "",
  );
  const { chain, isNewest } = part.about;
  const claims = keys.filter(
    ({ key, state }) => state === "terminating" && fromBytes(key).includes("/persistentvolumeclaims/"),
  );
  const { prefix = "", sinceMs } = search ?? {};
  return shellCommand([
    ...[...programWords(context), "revert", `--deletion=${revision}`],
    ...(isRoutine ? ["--routine"] : []),
    ...passed.map((name) => `--${name}=${flags.string(name)}`),
    ...(chain === undefined || isNewest ? [] : [`--chain=${chain}`]),
    ...(sinceMs === undefined ? [] : [`--since=${new Date(sinceMs).toISOString()}`]),
    ...(claims.length > 0 ? [replaceWord(claims.map(({ key }) => ({ key: fromBytes(key), name: "" })))] : []),
    ...(prefix === "" ? [] : [...(prefix.startsWith("-") ? ["--"] : []), prefix]),
  ]);
}
