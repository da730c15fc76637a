// Advice for a command line that lacks the required --data-dir.
import { FlagError, Flags, shellCommand } from "@etcd-ts/cli";

/** Returns a line with the same command and the flag; empty for another error. */
export function dataDirAdvice(error: unknown, argv: readonly string[]): string {
  if (!(error instanceof FlagError) || error.missing.join() !== "data-dir") return "";
  const { command } = error;
  const [given] = command.args;
  if (given === undefined) return "";
  // The argument of a restore is its snapshot. The other commands take none, so it was meant as the directory.
  const isRestore = command.name() === "restore";
  const words = isRestore ? argv : argv.toSpliced(argv.lastIndexOf(given), 1);
  const dataDir = isRestore ? `${new Flags(command).string("name")}.etcd` : given;
  const end = words.includes("--") ? words.indexOf("--") : words.length;
  return `Run this instead: ${shellCommand(["etcdutl", ...words.toSpliced(end, 0, `--data-dir=${dataDir}`)])}\n`;
}
