// Entry point of the process: runs the command line and exits with its code.
import { runProgram } from "@etcd-ts/cli";
import { loadLmdb } from "./lmdb-on-demand.ts";
import { runCli } from "./run.ts";

// A command that writes a database must not find out halfway that lmdb is unusable.
if (process.argv.some((word) => /^(?:restore|defrag|migrate|backup|salvage)/.test(word))) loadLmdb();
// The CommonJS bundle has no top-level await.
void runProgram(runCli).then((code) => {
  process.exitCode = code;
});
