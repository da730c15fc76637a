// Advice for a command line that has an operand in the wrong place.
import fs from "node:fs";
import path from "node:path";
import { type AnyCommand, FlagError, isRepository, shellCommand } from "@etcd-ts/cli";

const isFile = (name: string): boolean => fs.existsSync(name) && !fs.statSync(name).isDirectory();

/** Returns the surplus operand that was probably meant as --data-dir. */
export function strayDataDir(command: AnyCommand): string | undefined {
  // The first operand of a restore is its snapshot. The other commands take none.
  const word = command.args[command.name() === "restore" ? 1 : 0];
  return word === undefined || isFile(word) || command.flagSpeltBy(word) ? undefined : word;
}

/** Returns a line with the same command and the missing --data-dir; empty for another error. */
export function dataDirAdvice(error: unknown, argv: readonly string[]): string {
  if (!(error instanceof FlagError) || error.missing.join() !== "data-dir") return "";
  const dataDir = strayDataDir(error.command);
  if (dataDir === undefined) return "";
  const isOperand = (word: string, at: number): boolean =>
    word === dataDir && (error.command.findFlag(argv[at - 1] ?? "")?.flag.type ?? "bool") === "bool";
  const words = argv.toSpliced(argv.findLastIndex(isOperand), 1);
  const end = words.includes("--") ? words.indexOf("--") : words.length;
  return `Run this instead: ${shellCommand(["etcdutl", ...words.toSpliced(end, 0, `--data-dir=${dataDir}`)])}\n`;
}

const isSource = (word: string): boolean =>
  word === "-" || isFile(word) || fs.existsSync(path.join(word, "member")) || isRepository(word);

/** Returns whether a command that takes its source first has got it second. */
export function hasSourceSecond({ synopsis, args: [first = "", second] }: AnyCommand): boolean {
  return synopsis.startsWith("<source>") && second !== undefined && isSource(second) && !isSource(first);
}
