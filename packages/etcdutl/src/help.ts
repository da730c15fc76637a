// Prints help. On a terminal, the commands are listed in groups. Otherwise the help has cobra's layout.
import { type Command, openColors, terminalHelp, usageText } from "@etcd-ts/cli";
import type { CommandContext, ToolIo } from "./context.ts";

const groups = ["Snapshots and backups", "Files of a stopped member"];

export const ending = {
  examples: [
    "etcdutl snapshot restore backup.db --data-dir=/var/lib/etcd --replace --dry-run",
    "etcdutl migrate --data-dir=/var/lib/etcd --target-version=3.6 --dry-run",
    "etcdutl defrag --data-dir=/var/lib/etcd",
    "etcdutl salvage /var/lib/etcd --output=salvaged.db",
    "etcdutl verify backup.db",
    "etcdutl ls backup.db /",
  ],
  hint:
    "A <source> is a snapshot, also packed or - for standard input, the data directory of a stopped member, or a " +
    "backup repository. For a running cluster: etcdctl help",
};

export async function printHelp({ env, out }: ToolIo, command: Command<CommandContext>): Promise<void> {
  if (!out.isTerminal) {
    out.write(usageText(command));
    return;
  }
  const colors = await openColors("auto", true, env);
  out.write(terminalHelp(command, { columns: out.columns ?? 80, colors, groups, ending }));
}
