import { flagLines, terminalOptions } from "@etcd-ts/cli";
import { command } from "../context.ts";
import { helpOptions } from "../help.ts";

/** A command of etcdctl 3.7. */
export const options = () =>
  command("options")
    .summary("Print the options that all commands take")
    .examples("etcdctl options")
    .extra()
    .run(async ({ command: { parent: program, inheritedFlags }, io }) => {
      if (program && io.out.isTerminal) io.out.write(terminalOptions(program, await helpOptions(io, program)));
      else io.out.write(`The following options can be passed to any command:\n\n${flagLines(inheritedFlags).join("")}`);
    });
