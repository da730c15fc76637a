// The flags that every command has.
import { flag } from "@etcd-ts/cli";

export const globalFlags = () => [
  flag.string("write-out", "output format: simple, json, fields or table", {
    short: "w",
    default: "simple",
    values: ["fields", "json", "simple", "table"],
  }),
  flag.duration(
    "timeout",
    "wait this long for a data directory in use; 0s waits for ever, and without the flag there is no wait",
    {
      isExtra: true,
    },
  ),
];

export type GlobalFlag = ReturnType<typeof globalFlags>[number];
