import { Command } from "@etcd-ts/cli";
import type { CommandContext } from "./context.ts";
import { globalFlags } from "./global-flags.ts";

/** Returns the program with its global flags, and without commands. */
export const rootCommand = (): Command<CommandContext> =>
  new Command<CommandContext>("etcdctl")
    .summary("The command line client of etcd v3")
    .examples("etcdctl put foo bar", "etcdctl get foo", "etcdctl --endpoints=10.0.0.1:2379 endpoint status -w table")
    .flags(...globalFlags());
