// Defines the program with its commands.
import { Command, completionCommand } from "@etcd-ts/cli";
import * as commands from "./commands/index.ts";
import type { CommandContext } from "./context.ts";
import { globalFlags } from "./global-flags.ts";

export const etcdutl = (): Command<CommandContext> =>
  new Command<CommandContext>("etcdutl")
    .summary("Work on snapshots, backups and the files of a stopped etcd member")
    .flags(...globalFlags())
    .subcommands(...Object.values(commands).map((create) => create()), completionCommand("etcdutl"));
