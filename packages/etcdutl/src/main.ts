// Entry point of the process: runs the command line and exits with its code.
import { type Io, RESIDENT_ARGUMENT, runProgram } from "@etcd-ts/cli";
import type { ToolIo } from "./context.ts";
import { loadLmdb } from "./lmdb-on-demand.ts";
import { runCli } from "./run.ts";

function runCommand(io: ToolIo): Promise<number> {
  // A salvage replays the WAL with lmdb, and must not find out halfway that it is unusable.
  if (io.argv.includes("salvage")) loadLmdb();
  return runCli(io);
}

const main = async (io: Io): Promise<number> =>
  io.argv[0] === RESIDENT_ARGUMENT ? (await import("./resident.ts")).runResident(io, runCommand) : runCommand(io);

// The CommonJS bundle has no top-level await.
void runProgram(main).then((code) => {
  process.exitCode = code;
});
