// The flags that the commands of `backup` share.
import { flag } from "@etcd-ts/cli";
import type { CommandContext } from "../../context.ts";

export const CALENDAR = { hourly: "hours", daily: "days", weekly: "weeks", monthly: "months", yearly: "years" };

export const variableOf = (flag: string): string => `ETCDCTL_${flag.toUpperCase().replaceAll("-", "_")}`;

/** Warns of each variable that the command line overrides. Its author expects it to decide what is kept or encrypted. */
export function warnOfOverridden({ command, flags, io }: CommandContext, names: readonly string[]): void {
  for (const name of names) {
    const variable = variableOf(name);
    const value = io.env[variable];
    const used = flags.changed(name) ? flags.text(name).replace(/^\[(.*)\]$/, "$1") : undefined;
    if (!value || value === used || command.getOptionValueSource(name) === "env") continue;
    const reason =
      used === undefined ? `this command needs --${name}` : `--${name} on the command line takes precedence`;
    io.err.write(`Warning: ${variable} is ignored: ${reason}\n`);
  }
}

export const keepFlags = () => [
  flag.string("keep-within", "keep all restore points within this duration of the newest: 90min, 36h, 7d, 6mo or 1y"),
  ...Object.entries(CALENDAR).map(([name, units]) =>
    flag.uint(`keep-${name}`, `keep the last restore point of each of this many ${units}`),
  ),
  flag.uint("keep-last", "keep this many of the newest base snapshots, with all their restore points"),
];
