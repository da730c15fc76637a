// The environment of a command: its flags, I/O and logger.
import { Command, type Flags, type Input, type Io } from "@etcd-ts/cli";
import type { Logger } from "@etcd-ts/server/storage";

export interface CommandContext {
  readonly command: Command<CommandContext>;
  readonly flags: Flags;
  readonly io: ToolIo;
  readonly logger: Logger;
}

/** The part of the process that etcdutl uses. */
export type ToolIo = Pick<Io, "argv" | "env" | "out" | "err"> & {
  readonly input: Pick<Input, "isTerminal" | "pieces">;
};

/** @param synopsis the part of the usage line after the name, without `[flags]` */
export const command = (name: string, synopsis = ""): Command<CommandContext> =>
  new Command(name, `${synopsis} [flags]`.trimStart());
