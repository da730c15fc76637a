// Entry point of the process: runs the command line and exits with its code.
import { processIo } from "@etcd-ts/cli";

const { runCli } = await import("./run.ts").catch((error: Error) => {
  // Replace lmdb's long error about a missing native module with one line.
  if (!error.message.startsWith("No native build was found")) throw error;
  process.stderr.write(
    `Error: lmdb has no native module for ${process.platform}-${process.arch} in node_modules: install again on this ` +
      "machine, without --omit=optional\n",
  );
  process.exit(1);
});
process.exitCode = await runCli(processIo(process.argv.slice(2)));
