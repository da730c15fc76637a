// Entry point of the process: runs the command line and exits with its code.
import { runProgram } from "@etcd-ts/cli";
import { loadLmdb } from "./lmdb-on-demand.ts";
import { runCli } from "./run.ts";

// A salvage replays the WAL with lmdb, and must not find out halfway that it is unusable.
if (process.argv.includes("salvage")) loadLmdb();
// The CommonJS bundle has no top-level await.
void runProgram(runCli).then((code) => {
  process.exitCode = code;
});
