// Scripts that were written for etcd's tools depend on their text. All other command lines get our own.
import type { AnyCommand } from "./command.ts";
import type { Flag } from "./flag.ts";
import type { Flags } from "./flags.ts";

/** Flags that the tools of etcd 3.5 lack, and later releases of etcd have. */
const LATER_FLAGS = [
  "auth-jwt-token",
  "consistency",
  "max-create-rev",
  "max-mod-rev",
  "max-recv-bytes",
  "max-request-bytes",
  "max-txn-ops",
  "min-create-rev",
  "min-mod-rev",
  "stream",
  "timeout",
];

/** The same for commands, each with the flags that it has in etcd. */
const LATER_COMMANDS: ReadonlyMap<string, readonly string[]> = new Map([
  ["downgrade", []],
  ["hashkv", ["rev"]],
  ["migrate", ["data-dir", "target-version", "force"]],
]);

/** Returns whether etcd's own tool accepts the command line. */
export function isEtcdCommandLine(command: AnyCommand, flags: Flags): boolean {
  const added = command.path.find(({ isExtra }) => isExtra);
  const flagsInEtcd = added && LATER_COMMANDS.get(added.name());
  if (added && !flagsInEtcd) return false;

  const isOurs = (flag: Flag): boolean => flag.isExtra && !LATER_FLAGS.includes(flag.name());
  const isOursHere = (flag: Flag): boolean => (flagsInEtcd ? !flagsInEtcd.includes(flag.name()) : isOurs(flag));
  const ours = [...command.options.filter(isOursHere), ...command.inheritedFlags.filter(isOurs)];
  const isTyped = (flag: Flag): boolean => flag.name() !== "help" && flags.isTyped(flag.name());
  return !ours.some(isTyped) && !["yaml", "jsonl"].includes(flags.string("write-out"));
}
