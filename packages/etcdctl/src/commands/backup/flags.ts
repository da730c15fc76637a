// The flags that the commands of `backup` share.
import { type FlagOptions, flag } from "@etcd-ts/cli";

export const CALENDAR = { hourly: "hours", daily: "days", weekly: "weeks", monthly: "months", yearly: "years" };

/** A duration that may also be in days and weeks, like `--keep-within`. */
export function longDuration<const Name extends string>(name: Name, usage: string, options?: FlagOptions) {
  const made = flag.duration(name, usage, options);
  const parse = made.parse.bind(made);
  const inHours = (_: string, count: string, unit: string): string => `${Number(count) * (unit === "d" ? 24 : 168)}h`;
  made.parse = (text, previous) => parse(text.replace(/(\d*\.?\d+)([dw])(?![a-z])/g, inHours), previous);
  return made;
}

export const keepFlags = () => [
  flag.string("keep-within", "keep every moment of this time before the newest one: 90min, 36h, 7d, 6mo or 1y"),
  ...Object.entries(CALENDAR).map(([name, units]) =>
    flag.uint(`keep-${name}`, `keep the last moment of this many ${units}`),
  ),
  flag.uint("keep-last", "keep every moment since this many of the newest bases"),
];
