// Runs etcdctl 3.5's remaining offline commands through etcdutl, because etcdctl does not include the storage
// code. Starts the etcdutl that is installed next to etcdctl and exits with its exit code.
import { ERROR, ExitError, exitSilently, type Flag } from "@etcd-ts/cli";
import type { CommandContext } from "./context.ts";

/**
 * @param command the command and its flags
 * @param args positional arguments, even if they look like flags
 * @param env variables added to etcdutl's environment
 */
export async function runEtcdutl(
  { io, flags }: CommandContext,
  command: readonly string[],
  args: readonly string[] = [],
  env: Readonly<Record<string, string>> = {},
): Promise<void> {
  const words = [...io.sibling("etcdutl"), ...command, `--write-out=${flags.string("write-out")}`, "--", ...args];
  const end = await io.run({ words, env, hasInput: true });
  switch (end.kind) {
    case "exited":
      if (end.code !== 0) throw exitSilently(end.code);
      return;
    case "killed":
      throw new ExitError(ERROR, `etcdutl was killed by ${end.signal}`);
    case "notStarted":
      throw new ExitError(ERROR, end.reason);
  }
}

/** Returns those of `passed` that the user has set, as arguments for etcdutl. */
export const givenFlags = ({ flags }: CommandContext, passed: readonly Flag[]): string[] =>
  passed.flatMap((each) => (flags.changed(each.name()) ? `--${each.name()}=${flags.text(each.name())}` : []));

/** Returns etcdutl's command for a restore. That tool requires --data-dir with --all, so the default is passed too. */
export function restoreWords(context: CommandContext, passed: readonly Flag[]): string[] {
  const { flags } = context;
  const dataDir = flags.string("data-dir") || `${flags.string("name")}.etcd`;
  const others = passed.filter((each) => each.name() !== "data-dir");
  return ["snapshot", "restore", `--data-dir=${dataDir}`, ...givenFlags(context, others)];
}
