// --from, with which a command reads a snapshot or a backup instead of the cluster.
import path from "node:path";
import { badArgs, flag, momentFlags, walDirFlag } from "@etcd-ts/cli";
import { memberSelectionOf, type Selection } from "@etcd-ts/sources";
import type { CommandContext } from "../context.ts";

/** The command must also have --rev. */
export const fromFlags = (usage = "read this snapshot, data directory or backup repository instead of the cluster") => [
  flag.string("from", usage, { isPath: true, isExtra: true }),
  walDirFlag(),
  ...momentFlags(),
];

export const absoluteLocation = (location: string): string =>
  /^-$|^\w+:\/\//.test(location) ? location : path.resolve(location);

/** Returns the flags that name the source and open its values, for a command that may be pasted in another folder. */
export function sourceWords({ flags, command }: Pick<CommandContext, "flags" | "command">): string[] {
  const isGiven = (name: string): boolean =>
    command.findFlag(`--${name}`) !== undefined && flags.changed(name) && flags.string(name) !== "";
  const ofSource = isGiven("from") ? ["from", "wal-dir", "s3-endpoint", "identity"] : [];
  return [...ofSource, "encryption-config"].filter(isGiven).map((name) => {
    const text = flags.string(name);
    return `--${name}=${name === "s3-endpoint" ? text : absoluteLocation(text)}`;
  });
}

/** Returns what --from and its flags select; undefined for the cluster. @throws ExitError */
export function selectedSource(context: CommandContext): Selection | undefined {
  const { flags, io } = context;
  if (!flags.changed("from")) {
    const other = [walDirFlag(), ...momentFlags()].find((each) => flags.isTyped(each.name()));
    if (other) throw badArgs(`--${other.name()} requires --from`);
    return undefined;
  }
  if (flags.string("from") === "") throw badArgs("--from must not be empty");
  io.handOver?.();
  // Environment variables may name the S3 service, the key and the output format.
  context.savedContext();
  return memberSelectionOf(flags, flags.string("from"));
}
