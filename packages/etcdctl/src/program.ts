// Defines the program with its commands.
import type { Command } from "@etcd-ts/cli";
import * as commands from "./commands/index.ts";
import type { CommandContext } from "./context.ts";
import { rootCommand } from "./root-command.ts";

export const etcdctl = (): Command<CommandContext> =>
  rootCommand().subcommands(...Object.values(commands).map((create) => create()));
