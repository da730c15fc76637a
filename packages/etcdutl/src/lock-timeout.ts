// `--timeout` of etcdutl 3.7: waits for a member to stop. Without the flag, commands refuse a directory in use at once.
import { badArgs, Flags, isEtcdCommandLine, terminalText, usesOwnWords } from "@etcd-ts/cli";
import { waitUntilUnused } from "@etcd-ts/server/storage";
import type { CommandContext, ToolIo } from "./context.ts";

/**
 * Waits until no process uses the members that the command line names. When the time is up, the command runs anyway,
 * and reports the process that it finds.
 */
export async function waitForMembers(command: CommandContext["command"], io: ToolIo): Promise<void> {
  const flags = new Flags(command);
  if (!flags.changed("timeout") || flags.bool("help")) return;
  const timeoutMs = flags.milliseconds("timeout");
  if (timeoutMs < 0) throw badArgs("--timeout must not be negative");
  // That dry run works beside a running member, and passes the flag on to the commands that it prints.
  if (command.findFlag("--replace") && flags.bool("replace") && (flags.bool("dry-run") || flags.bool("print-commands")))
    return;
  const dataDir = command.findFlag("--data-dir")?.flag.type === "string" ? [flags.string("data-dir")] : [];
  const hasOwnWords = usesOwnWords({ ...io, isOwnCommandLine: !isEtcdCommandLine(command, flags) });
  await waitUntilUnused([...dataDir, ...command.args].filter(Boolean), {
    timeoutMs: timeoutMs === 0 ? Number.POSITIVE_INFINITY : timeoutMs,
    onWait: (reason) => {
      if (hasOwnWords) io.err.write(`Waiting: ${terminalText(reason)}\n`);
    },
  });
}
