// The flags that the commands of `backup` share.
import { flag } from "@etcd-ts/cli";

export const CALENDAR = { hourly: "hours", daily: "days", weekly: "weeks", monthly: "months", yearly: "years" };

export const keepFlags = () => [
  flag.string("keep-within", "keep every moment of this time before the newest one: 90min, 36h, 7d, 6mo or 1y"),
  ...Object.entries(CALENDAR).map(([name, units]) =>
    flag.uint(`keep-${name}`, `keep the last moment of this many ${units}`),
  ),
  flag.uint("keep-last", "keep every moment since this many of the newest bases"),
];
