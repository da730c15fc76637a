// Removes passwords and tokens from the command line that other users see in the process list.
import fs from "node:fs";
import path from "node:path";
import { hideSecretArguments } from "./hide.ts";

export const hasSecretArguments = (words: readonly string[]): boolean =>
  hideSecretArguments(words).some((word, at) => word !== words[at]);

/** Call it after the last read of /proc/self/cmdline. A command line without a secret stays as it is. */
export function hideSecretsOfProcess(): void {
  const [, script = "", ...words] = process.argv;
  if (process.platform === "win32" || !hasSecretArguments(words)) return;

  // A standalone program has the name under which it was started, and its script is no file.
  const program = script.startsWith("/$etcd-ts/") ? process.argv0 : script;
  process.title = [program, ...hideSecretArguments(words)].join(" ");
  try {
    // Linux takes the process's name from the first 15 bytes of the title, which are mostly a directory.
    fs.writeFileSync("/proc/self/comm", path.basename(program));
  } catch {
    // Without /proc, the name stays as the title has set it.
  }
}
